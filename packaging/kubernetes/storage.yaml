# SPDX-License-Identifier: Apache-2.0
# The storage nodes. Pod N-1 is [storage.N] of tercet.conf.
#
# Each pod has a Service of its own, whose address stays the same when the pod is replaced, so that no DNS cache can be out of date.
# The Services include pods that are not ready, because the servers need each other to become ready.
apiVersion: v1
kind: Service
metadata: {name: tercet-storage-0}
spec:
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: tercet-storage-0}
  ports: [{name: tercet, port: 7201}]
---
apiVersion: v1
kind: Service
metadata: {name: tercet-storage-1}
spec:
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: tercet-storage-1}
  ports: [{name: tercet, port: 7201}]
---
apiVersion: v1
kind: Service
metadata: {name: tercet-storage-2}
spec:
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: tercet-storage-2}
  ports: [{name: tercet, port: 7201}]
---
# The pods of release 0.2.0 use the names of this Service until an upgrade has replaced them.
apiVersion: v1
kind: Service
metadata: {name: tercet-storage}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: tercet-storage}
  ports: [{name: tercet, port: 7201}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: tercet-storage}
spec:
  serviceName: tercet-storage
  replicas: 3
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: tercet-storage}}
  template:
    metadata: {labels: {app: tercet-storage}}
    spec:
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - {labelSelector: {matchLabels: {app: tercet-storage}}, topologyKey: kubernetes.io/hostname}
      terminationGracePeriodSeconds: 15
      securityContext:
        runAsNonRoot: true
        runAsUser: 65100
        runAsGroup: 65100
        fsGroup: 65100
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: tercet
          image: tercet
          imagePullPolicy: IfNotPresent
          command: [bash, -c, 'exec tercet-storage --id=$((${HOSTNAME##*-} + 1))']
          env:
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: TERCET_MACHINE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
          readinessProbe:
            exec: {command: [bash, -c, 'exec tercet ready storage $((${HOSTNAME##*-} + 1)) --machine']}
            initialDelaySeconds: 10 # clients need time to reconnect, and report an unreachable storage node only after 5 s
            periodSeconds: 3
            timeoutSeconds: 15
            failureThreshold: 1
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /etc/tercet}
      volumes:
        - name: config
          projected:
            defaultMode: 0440 # a key that is readable outside the group is refused
            sources:
              - configMap: {name: tercet}
              - secret: {name: tercet-key, optional: true}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 100Gi}}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: tercet-storage}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {app: tercet-storage}}
