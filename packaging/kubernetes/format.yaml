# SPDX-License-Identifier: Apache-2.0
# Formats the cluster. Applying it again changes nothing.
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
      containers:
        - name: tercet
          image: tercet
          imagePullPolicy: IfNotPresent
          command: [bash, -c, '[ -e /etc/tercet/key ] || plaintext=--plaintext; exec tercet format --if-needed --wait=600 $plaintext']
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: config, mountPath: /etc/tercet}]
      volumes:
        - name: config
          projected:
            defaultMode: 0400 # a key that other users can read is refused
            sources:
              - configMap: {name: tercet}
              - secret: {name: tercet-key, optional: true}
