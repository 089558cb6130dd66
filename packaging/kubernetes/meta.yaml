# SPDX-License-Identifier: Apache-2.0
# The metadata servers. Pod N-1 is [meta.N] of tercet.conf.
apiVersion: v1
kind: Service
metadata: {name: tercet-meta}
spec:
  clusterIP: None
  publishNotReadyAddresses: true # they need each other to become ready
  selector: {app: tercet-meta}
  ports: [{name: tercet, port: 7101}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: tercet-meta}
spec:
  serviceName: tercet-meta
  replicas: 3
  podManagementPolicy: Parallel
  minReadySeconds: 20 # gives a restarted pod time to catch up during a rolling update
  selector: {matchLabels: {app: tercet-meta}}
  template:
    metadata: {labels: {app: tercet-meta}}
    spec:
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - {labelSelector: {matchLabels: {app: tercet-meta}}, topologyKey: kubernetes.io/hostname}
      terminationGracePeriodSeconds: 15
      containers:
        - name: tercet
          image: tercet
          imagePullPolicy: IfNotPresent
          command: [bash, -c, 'exec tercet-meta --id=$((${HOSTNAME##*-} + 1))']
          readinessProbe: {tcpSocket: {port: 7101}}
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /etc/tercet}
      volumes:
        - name: config
          projected:
            defaultMode: 0400 # a key that other users can read is refused
            sources:
              - configMap: {name: tercet}
              - secret: {name: tercet-key, optional: true}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Gi}}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: tercet-meta}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {app: tercet-meta}}
