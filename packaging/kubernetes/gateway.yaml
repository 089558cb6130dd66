# SPDX-License-Identifier: Apache-2.0
# Two gateways. The secret tercet-gateway has the users file, and tercet-gateway-key has gateway.key.
apiVersion: v1
kind: Service
metadata: {name: tercet-gateway}
spec:
  selector: {app: tercet-gateway}
  ports: [{name: http, port: 80, targetPort: 7480}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: tercet-gateway}
spec:
  replicas: 2
  selector: {matchLabels: {app: tercet-gateway}}
  template:
    metadata: {labels: {app: tercet-gateway}}
    spec:
      terminationGracePeriodSeconds: 30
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
          command: [tercet-gateway, --access-log=-]
          ports: [{name: http, containerPort: 7480}]
          readinessProbe: {httpGet: {path: /health, port: http}}
          env: [{name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}]
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: config, mountPath: /etc/tercet}
            - {name: users, mountPath: /etc/tercet-gateway}
      volumes:
        - name: config
          projected:
            defaultMode: 0440 # a key that is readable outside the group is refused
            sources:
              - configMap: {name: tercet}
              - secret: {name: tercet-gateway-key, optional: true}
        - {name: users, secret: {secretName: tercet-gateway, defaultMode: 0440}}
