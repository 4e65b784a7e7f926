# An example worker and subscriber for the members of quoral.yaml. Both run as the user `app`, whose directory from
# `quoralutl certificates` is in the secret quoral-app. Your own programs need the same volume and QUORAL_CREDENTIALS.
# Set your image's name in this file, then run:
#
#   kubectl create secret generic quoral-app --from-file=certificates/app
#   kubectl apply -f packaging/kubernetes/clients.yaml
#   kubectl logs -f deployment/subscriber       # logs "added worker-… ready" when the worker has registered

# Registers each pod as an instance of the service `resize`. To wrap a real program, use `service run ... -- PROGRAM`.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: worker
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: quoral-worker}
  template:
    metadata:
      labels: {app.kubernetes.io/name: quoral-worker}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 2379
        runAsGroup: 2379
        fsGroup: 2379
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: worker
          image: quoral
          imagePullPolicy: IfNotPresent
          command: [quoralctl]
          args: [service, register, --name=resize, --instance=$(POD_NAME), "--addr=$(POD_IP):8080"]
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - {name: QUORAL_CREDENTIALS, value: /credentials}
            - {name: QUORALCTL_NATIVE_ENDPOINTS, value: "quoral-0.quoral:2383,quoral-1.quoral:2383,quoral-2.quoral:2383"}
          readinessProbe: # a rollout keeps the old pod until the new one has registered
            exec:
              command: [sh, -c, 'quoralctl service list resize | grep -q "[ /]$POD_IP:[0-9]* ready"']
            timeoutSeconds: 10
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: credentials, mountPath: /credentials, readOnly: true}
      volumes:
        - name: credentials
          secret: {secretName: quoral-app, defaultMode: 0440}
---
# Logs the instances of `resize` as they come and go.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: subscriber
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: quoral-subscriber}
  template:
    metadata:
      labels: {app.kubernetes.io/name: quoral-subscriber}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 2379
        runAsGroup: 2379
        fsGroup: 2379
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: subscriber
          image: quoral
          imagePullPolicy: IfNotPresent
          command: [quoralctl]
          args: [service, watch, resize]
          env:
            - {name: QUORAL_CREDENTIALS, value: /credentials}
            - {name: QUORALCTL_NATIVE_ENDPOINTS, value: "quoral-0.quoral:2383,quoral-1.quoral:2383,quoral-2.quoral:2383"}
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: credentials, mountPath: /credentials, readOnly: true}
      volumes:
        - name: credentials
          secret: {secretName: quoral-app, defaultMode: 0440}
