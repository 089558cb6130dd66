# SPDX-License-Identifier: Apache-2.0
# Formats the cluster. An existing one keeps its data, and records the metadata servers' names from tercet.conf.
# With the Secret tercet-key every connection needs a key; without it the cluster accepts plaintext.
apiVersion: batch/v1
kind: Job
metadata: {name: tercet-format}
spec:
  backoffLimit: 10
  ttlSecondsAfterFinished: 60 # a Job's template is immutable, so the Job must be gone before the image or configuration changes
  template:
    spec:
      restartPolicy: OnFailure
      securityContext:
        runAsNonRoot: true
        runAsUser: 65100
        runAsGroup: 65100
        fsGroup: 65100
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: tercet
          image: tercet
          imagePullPolicy: IfNotPresent
          command:
            - bash
            - -ec
            - |
              [ -e /etc/tercet/key ] || plaintext=--plaintext
              tercet format --if-needed --wait=600 $plaintext
              for id in 1 2 3; do tercet meta move $id; done
          env: [{name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}]
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: config, mountPath: /etc/tercet}]
      volumes:
        - name: config
          projected:
            defaultMode: 0440 # a key that is readable outside the group is refused
            sources:
              - configMap: {name: tercet}
              - secret: {name: tercet-key, optional: true}
