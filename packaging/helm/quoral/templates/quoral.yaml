{{- include "quoral.check" . }}
{{- $name := .Release.Name | quote }}
# Draining a node evicts a member only while all the other members are ready. A pod that waits to join is not ready.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {app.kubernetes.io/name: {{ $name }}}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: {{ $name }}}
---
# The members' settings. Changes take effect when a member restarts.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {app.kubernetes.io/name: {{ $name }}}
data:
  {{- toYaml .Values.settings | nindent 2 }}
---
# Gives each member its DNS name: {{ .Release.Name }}-0.{{ .Release.Name }} and so on.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {app.kubernetes.io/name: {{ $name }}}
spec:
  clusterIP: None
  publishNotReadyAddresses: true # members have to find each other before any is ready
  selector: {app.kubernetes.io/name: {{ $name }}}
  ports:
    - {name: client, port: 2379}
    - {name: peer, port: 2380}
    - {name: metrics, port: 2381}
    - {name: zmq-publish, port: 2382}
    - {name: zmq-requests, port: 2383}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {app.kubernetes.io/name: {{ $name }}}
spec:
  serviceName: {{ $name }}
  replicas: {{ .Values.replicas }} # never fewer than the founders in --join; further pods are read replicas
  podManagementPolicy: Parallel # the founders can only form the cluster together
  minReadySeconds: 10
  selector:
    matchLabels: {app.kubernetes.io/name: {{ $name }}}
  template:
    metadata:
      labels: {app.kubernetes.io/name: {{ $name }}}
      annotations: # Helm restarts the pods when the settings change
        checksum/settings: {{ toYaml .Values.settings | sha256sum | trunc 16 | quote }}
    spec:
      {{- if .Values.onePerNode }}
      affinity:
        podAntiAffinity: # one member per node
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: {{ $name }}}
      {{- end }}
      automountServiceAccountToken: false
      enableServiceLinks: false # their variables also start with QUORAL_, and would be read as settings
      securityContext:
        runAsNonRoot: true
        runAsUser: 2379
        runAsGroup: 2379
        fsGroup: 2379
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: quoral
          image: {{ .Values.image | quote }}
          imagePullPolicy: IfNotPresent
          args:
            - --name=$(POD_NAME)
            - {{ include "quoral.join" . }}
            - --data-dir=/var/lib/quoral/data
            - --listen-client-urls=https://0.0.0.0:2379
            - --advertise-client-urls=https://$(POD_NAME).{{ .Release.Name }}:2379
            - --cert-file=/certificates/member.crt
            - --key-file=/certificates/member.key
            - --trusted-ca-file=/certificates/ca.crt
            - --client-cert-auth # the client certificate identifies the user
            - --listen-peer-urls=https://0.0.0.0:2380
            - --initial-advertise-peer-urls=https://$(POD_NAME).{{ .Release.Name }}:2380
            - --peer-cert-file=/certificates/member.crt
            - --peer-key-file=/certificates/member.key
            - --peer-trusted-ca-file=/certificates/ca.crt
            - --peer-cert-allowed-hostname=member.quoral
            - --peer-skip-client-san-verification # a pod's address changes
            - --listen-metrics-urls=http://0.0.0.0:2381
            - --listen-publish-urls=tcp://0.0.0.0:2382
            - --listen-native-urls=tcp://0.0.0.0:2383 # the metrics listener uses the default port
            - --native-curve-secret-key=/certificates/native_secret
            - --native-curve-allowed-keys=/certificates/native-clients.keys
            {{- if .Values.backup.claim }}
            - --backup-dir=/backups
            - --backup-interval={{ .Values.backup.interval }}
            - --backup-keep={{ int .Values.backup.keep }}
            {{- end }}
          envFrom:
            - configMapRef: {name: {{ $name }}}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            # For quoralctl and etcdctl in the container.
            - {name: ETCDCTL_ENDPOINTS, value: "https://localhost:2379"}
            - {name: ETCDCTL_CACERT, value: /certificates/ca.crt}
            - {name: ETCDCTL_CERT, value: /certificates/member.crt}
            - {name: ETCDCTL_KEY, value: /certificates/member.key}
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
            - {name: metrics, containerPort: 2381}
            - {name: zmq-publish, containerPort: 2382}
            - {name: zmq-requests, containerPort: 2383}
          startupProbe: # the port is closed while the pod waits to join or replays its log; a restart then is safe
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 15
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            timeoutSeconds: 15
            failureThreshold: 8
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 5
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/quoral}
            - {name: certificates, mountPath: /certificates, readOnly: true}
            {{- if .Values.backup.claim }}
            - {name: backups, mountPath: /backups}
            {{- end }}
      volumes:
        - name: certificates
          secret: {secretName: {{ .Values.secret | default (print .Release.Name "-certificates") | quote }}, defaultMode: 0440}
        {{- if .Values.backup.claim }}
        - name: backups
          persistentVolumeClaim: {claimName: {{ .Values.backup.claim | quote }}}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- if .Values.storage.className }}
        storageClassName: {{ .Values.storage.className | quote }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}
