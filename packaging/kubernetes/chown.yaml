# SPDX-License-Identifier: Apache-2.0
# Kubernetes gives the servers access to most volumes through fsGroup, but not to hostPath and NFS volumes. If such a volume belongs to
# root, as after release 0.2.0, enable this patch in kustomization.yaml for one rollout. It needs the baseline Pod Security level.
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: any}
spec:
  template:
    spec:
      initContainers:
        - name: chown
          image: tercet
          imagePullPolicy: IfNotPresent
          command: [chown, -hR, "65100:65100", /data]
          securityContext:
            runAsNonRoot: false
            runAsUser: 0
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL], add: [CHOWN, DAC_OVERRIDE]}
          volumeMounts: [{name: data, mountPath: /data}]
