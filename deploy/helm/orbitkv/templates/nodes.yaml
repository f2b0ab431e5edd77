{{- $name := include "orbitkv.name" . }}
{{- $component := list . "node" }}

{{- define "orbitkv.nodeContainer" -}}
{{ include "orbitkv.image" . }}
resources: {{ toJson .Values.resources }}
envFrom:
  - configMapRef: { name: {{ include "orbitkv.name" . }}-size }
  {{- with .Values.envSecret }}
  - secretRef: { name: {{ . }} }
  {{- end }}
env:
  - { name: ORBIT_CONFIG, value: /etc/orbit/chart/orbit.toml }
  - { name: ORBIT_NODE_ID, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
  - { name: ORBIT_CLUSTER_ADVERTISE, value: "$(ORBIT_NODE_ID).{{ include "orbitkv.domain" . }}" }
  - { name: ORBIT_CLUSTER_SECRET, valueFrom: { secretKeyRef: { name: {{ include "orbitkv.secret" . }}, key: cluster-secret } } }
  {{- if not (contains `"name":"ORBIT_REDIS_REQUIREPASS"` (toJson .Values.extraEnv)) }}
  - { name: ORBIT_REDIS_REQUIREPASS, valueFrom: { secretKeyRef: { name: {{ include "orbitkv.secret" . }}, key: password } } }
  {{- end }}
  {{- if not .Values.etcd.endpoints }}
  - { name: ORBIT_CLUSTER_COORDINATOR_USER, value: root }
  - { name: ORBIT_CLUSTER_COORDINATOR_PASSWORD, valueFrom: { secretKeyRef: { name: {{ include "orbitkv.secret" . }}, key: etcd-password } } }
  {{- end }}
  - { name: MACHINE, valueFrom: { fieldRef: { fieldPath: spec.nodeName } } }
  - { name: NAMESPACE, value: {{ .Release.Namespace | quote }} }
  - { name: ZONE_LABEL, value: {{ .Values.zones.label | quote }} }
  - { name: DRAIN_SECONDS, value: {{ int .Values.drainSeconds | quote }} }
  {{- range $name, $field := dict "RESTORE_FROM" "from" "RESTORE_AT" "at" "RESTORE_STORE" "store" "RESTORE_TAKE_OVER" "takeOver" }}
  {{- with get ($.Values.restore | default dict) $field }}
  - { name: {{ $name }}, value: {{ quote . }} }
  {{- end }}
  {{- end }}
  {{- range .Values.extraEnv }}
  - {{ toJson . }}
  {{- end }}
volumeMounts:
  - { name: data, mountPath: /data }
  - { name: tmp, mountPath: /tmp }
  - { name: config, mountPath: /etc/orbit/chart, readOnly: true }
  - { name: account, mountPath: /etc/orbit/account, readOnly: true }
  {{- if .Values.filesSecret }}
  - { name: secrets, mountPath: /etc/orbit/secrets, readOnly: true }
  {{- end }}
  {{- if .Values.filesConfigMap }}
  - { name: files, mountPath: /etc/orbit/files, readOnly: true }
  {{- end }}
  {{- range .Values.extraVolumeMounts }}
  - {{ toJson . }}
  {{- end }}
{{- end -}}

# Apart from the pod template, so that scaling does not restart the nodes.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "orbitkv.metadata" (list . "node" "-size") | nindent 2 }}
data:
  ORBIT_CLUSTER_SIZE: {{ include "orbitkv.size" . | quote }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "orbitkv.metadata" (list . "node" "") | nindent 2 }}
spec:
  serviceName: {{ $name }}-headless
  {{- if not .Values.autoscaling.enabled }}
  replicas: {{ .Values.replicaCount }}
  {{- else if not (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) }}
  replicas: {{ .Values.autoscaling.minReplicas }}
  {{- else }}
  # Leaving the field out would scale an existing cluster to one pod.
  replicas: {{ (lookup "apps/v1" "StatefulSet" .Release.Namespace $name).spec.replicas }}
  {{- end }}
  # No node is ready before the cluster has formed.
  podManagementPolicy: Parallel
  minReadySeconds: {{ .Values.rollingUpdate.minReadySeconds }}
  updateStrategy:
    type: RollingUpdate
    rollingUpdate: { partition: {{ .Values.rollingUpdate.partition }} }
  selector:
    matchLabels:
      {{- include "orbitkv.selector" $component | nindent 6 }}
  template:
    metadata:
      labels:
        {{- mergeOverwrite (include "orbitkv.labels" $component | fromYaml) (.Values.podLabels | default dict) | toYaml | nindent 8 }}
      annotations:
        {{- merge (dict "orbitkv/config" (include "orbitkv.config" .)) (.Values.podAnnotations | default dict) | toYaml | nindent 8 }}
    spec:
      serviceAccountName: {{ $name }}
      terminationGracePeriodSeconds: {{ add .Values.drainSeconds 60 }}
      {{- include "orbitkv.podDefaults" . | nindent 6 }}
      {{- include "orbitkv.spread" $component | nindent 6 }}
      initContainers:
        - name: prepare
          command: [node, /etc/orbit/chart/lifecycle.mjs, start]
          {{- include "orbitkv.nodeContainer" . | nindent 10 }}
        {{- if not .Values.etcd.endpoints }}
        - name: secure-etcd
          command: [node, /etc/orbit/etcd/secure.mjs]
          {{- include "orbitkv.image" . | nindent 10 }}
          resources: {{ toJson .Values.resources }}
          env:
            - { name: ORBIT_NODE_ID, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: ORBIT_CLUSTER_COORDINATOR_PASSWORD, valueFrom: { secretKeyRef: { name: {{ include "orbitkv.secret" . }}, key: etcd-password } } }
            - { name: ETCD_URLS, value: {{ include "orbitkv.etcdUrls" . | quote }} }
          volumeMounts:
            - { name: etcd-scripts, mountPath: /etc/orbit/etcd, readOnly: true }
        {{- end }}
      containers:
        - name: orbitkv
          command: [sh, -c, 'ORBIT_NODE_ZONE=`cat /tmp/zone` exec orbit serve']
          {{- include "orbitkv.nodeContainer" . | nindent 10 }}
          ports:
            {{- range $port, $number := include "orbitkv.clientPorts" . | fromYaml }}
            - { name: {{ $port }}, containerPort: {{ $number }} }
            {{- end }}
            - { name: peer, containerPort: 7390 }
            {{- range $worker := until (int .Values.workers) }}
            - { name: redis-{{ $worker }}, containerPort: {{ eq (int $.Values.workers) 1 | ternary 7391 (add 7700 $worker) }} }
            {{- end }}
            - { name: metrics, containerPort: 9090 }
          lifecycle:
            preStop: { exec: { command: [node, /etc/orbit/chart/lifecycle.mjs, stop] } }
          # The kubelet has no client certificate, so the probes use the one port that is never encrypted.
          startupProbe:
            httpGet: { path: /livez, port: metrics }
            periodSeconds: 2
            failureThreshold: {{ div .Values.startupSeconds 2 }}
          livenessProbe:
            httpGet: { path: /livez, port: metrics }
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: metrics }
            periodSeconds: 2
            timeoutSeconds: 2
      volumes:
        - { name: tmp, emptyDir: {} }
        - name: config
          projected:
            sources:
              - configMap: { name: {{ $name }}, items: [{ key: lifecycle.mjs, path: lifecycle.mjs }] }
              - downwardAPI:
                  items: [{ path: orbit.toml, fieldRef: { fieldPath: "metadata.annotations['orbitkv/config']" } }]
        - name: account
          projected:
            sources:
              - serviceAccountToken: { path: token }
              - configMap: { name: kube-root-ca.crt }
        {{- if not .Values.etcd.endpoints }}
        - { name: etcd-scripts, configMap: { name: {{ $name }}-etcd } }
        {{- end }}
        {{- with .Values.filesSecret }}
        - { name: secrets, secret: { secretName: {{ . }} } }
        {{- end }}
        {{- with .Values.filesConfigMap }}
        - { name: files, configMap: { name: {{ . }} } }
        {{- end }}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  {{- include "orbitkv.volumeClaim" .Values.persistence | nindent 2 }}
---
{{ include "orbitkv.disruptionBudget" (list . "node" "") }}
