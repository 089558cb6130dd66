# SPDX-License-Identifier: Apache-2.0
# The metadata servers. Pod N-1 is [meta.N] of tercet.conf.
#
# Each pod has a Service of its own, whose address stays the same when the pod is replaced, so that no DNS cache can be out of date.
# The Services include pods that are not ready, because the servers need each other to become ready.
apiVersion: v1
kind: Service
metadata: {name: tercet-meta-0}
spec:
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: tercet-meta-0}
  ports: [{name: tercet, port: 7101}]
---
apiVersion: v1
kind: Service
metadata: {name: tercet-meta-1}
spec:
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: tercet-meta-1}
  ports: [{name: tercet, port: 7101}]
---
apiVersion: v1
kind: Service
metadata: {name: tercet-meta-2}
spec:
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: tercet-meta-2}
  ports: [{name: tercet, port: 7101}]
---
# The pods of release 0.2.0 use the names of this Service until an upgrade has replaced them.
apiVersion: v1
kind: Service
metadata: {name: tercet-meta}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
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
  selector: {matchLabels: {app: tercet-meta}}
  template:
    metadata: {labels: {app: tercet-meta}}
    spec:
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - {labelSelector: {matchLabels: {app: tercet-meta}}, topologyKey: kubernetes.io/hostname}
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
          command: [bash, -c, 'exec tercet-meta --id=$((${HOSTNAME##*-} + 1))']
          env:
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: TERCET_MACHINE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
          readinessProbe:
            exec: {command: [bash, -c, 'exec tercet ready meta $((${HOSTNAME##*-} + 1)) --machine']}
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
              - secret: {name: tercet-notify, optional: true} # with the file notify.conf
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Gi}}}
---
# A budget that covered the storage nodes too would stop `kubectl drain` after the first of a node's two servers. Instead, the probes'
# --machine closes both budgets while either server of a node is not ready.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: tercet-meta}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {app: tercet-meta}}
