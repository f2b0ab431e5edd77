{{- if not .Values.etcd.endpoints }}
{{- $name := printf "%s-etcd" (include "orbitkv.name" .) }}
{{- $domain := include "orbitkv.etcdDomain" . }}
{{- $component := list . "etcd" }}
{{- $members := list }}
{{- range until (int .Values.etcd.members) }}
{{- $members = append $members (printf "%s-%d=https://%s-%d.%s:2380" $name . $name . $domain) }}
{{- end }}
{{- /* The list of members counts, since the set may be scaled to zero. */}}
{{- $pod := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" "template" "spec" dict | toJson }}
{{- $installed := regexFindAll "-etcd-[0-9]=http" $pod -1 | uniq | len }}
{{- if and $installed (ne $installed (len $members)) }}
{{- fail (printf "etcd.members must stay %d: changing it after the installation can leave etcd without a majority" $installed) }}
{{- end }}
{{- $own := printf "$(POD).%s" $domain }}
{{- $tls := dict "client-cert-auth" true "trusted-ca-file" "/data/ca.crt" "cert-file" "/data/peer.crt" "key-file" "/data/peer.key" }}
{{- $config := dict
  "name" "$(POD)"
  "data-dir" "/data/member"
  "listen-client-urls" "http://0.0.0.0:2379"
  "advertise-client-urls" (printf "http://%s:2379" $own)
  "listen-peer-urls" "https://0.0.0.0:2380"
  "initial-advertise-peer-urls" (printf "https://%s:2380" $own)
  "peer-transport-security" $tls
  "listen-metrics-urls" "http://0.0.0.0:2381"
  "initial-cluster" (join "," $members)
  "enable-grpc-gateway" true
  "quota-backend-bytes" 1073741824
  "auto-compaction-mode" "periodic"
  "auto-compaction-retention" "1h" -}}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "orbitkv.metadata" (list . "etcd" "-etcd") | nindent 2 }}
data:
  join.mjs: |
    {{- .Files.Get "files/join-etcd.mjs" | nindent 4 }}
  etcd-certificates.mjs: |
    {{- .Files.Get "files/etcd-certificates.mjs" | nindent 4 }}
  secure.mjs: |
    {{- .Files.Get "files/secure-etcd.mjs" | nindent 4 }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "orbitkv.metadata" (list . "etcd" "-etcd") | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "orbitkv.selector" $component | nindent 4 }}
  ports:
    - { name: client, port: 2379 }
    - { name: peer, port: 2380 }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "orbitkv.metadata" (list . "etcd" "-etcd") | nindent 2 }}
spec:
  serviceName: {{ $name }}
  replicas: {{ .Values.etcd.members }}
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "orbitkv.selector" $component | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "orbitkv.selector" $component | nindent 8 }}
        {{- include "orbitkv.extraLabels" .Values.commonLabels | indent 8 }}
    spec:
      {{- include "orbitkv.podDefaults" . | nindent 6 }}
      {{- include "orbitkv.spread" $component | nindent 6 }}
      initContainers:
        - name: join
          command: [node, /etc/orbit/chart/join.mjs]
          {{- include "orbitkv.image" . | nindent 10 }}
          resources: {{ toJson .Values.etcd.resources }}
          env:
            - { name: POD, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: PASSWORD, valueFrom: { secretKeyRef: { name: {{ include "orbitkv.secret" . }}, key: etcd-password } } }
            - { name: MEMBER, value: {{ toJson $config | quote }} }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: config, mountPath: /etc/orbit/chart, readOnly: true }
      containers:
        - name: etcd
          image: {{ .Values.etcd.image | quote }}
          {{- include "orbitkv.containerSecurity" . | nindent 10 }}
          resources: {{ toJson .Values.etcd.resources }}
          command: [etcd, --config-file=/data/etcd.json]
          ports:
            - { name: client, containerPort: 2379 }
            - { name: peer, containerPort: 2380 }
            - { name: health, containerPort: 2381 }
          readinessProbe:
            # A member has this port only once its peers need certificates.
            httpGet: { path: /health, port: health }
            timeoutSeconds: 5
          volumeMounts:
            - { name: data, mountPath: /data }
      volumes:
        - { name: config, configMap: { name: {{ $name }} } }
  {{- include "orbitkv.volumeClaim" .Values.etcd | nindent 2 }}
---
{{ include "orbitkv.disruptionBudget" (list . "etcd" "-etcd") }}
{{- end }}
