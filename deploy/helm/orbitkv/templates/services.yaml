apiVersion: v1
kind: Service
metadata:
  {{- include "orbitkv.metadata" (list . "node" "") | nindent 2 }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  type: {{ .Values.service.type }}
  selector:
    {{- include "orbitkv.selector" (list . "node") | nindent 4 }}
  ports:
    {{- range $port, $number := include "orbitkv.clientPorts" . | fromYaml }}
    - { name: {{ $port }}, port: {{ $number }}, targetPort: {{ $port }} }
    {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "orbitkv.metadata" (list . "peers" "-headless") | nindent 2 }}
spec:
  clusterIP: None
  # Peers must find each other before they are ready, and while they drain.
  publishNotReadyAddresses: true
  selector:
    {{- include "orbitkv.selector" (list . "node") | nindent 4 }}
  ports:
    - { name: peer, port: 7390 }
    - { name: metrics, port: 9090 }
