# Gives each pod the DNS name that it advertises.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "dlog.headlessService" . }}
  {{- include "dlog.metadata" . | nindent 2 }}
spec:
  clusterIP: None
  # No node is ready until the nodes have found each other.
  publishNotReadyAddresses: true
  selector:
    {{- include "dlog.selector" . | nindent 4 }}
  ports:
    - {name: client, port: 7411, targetPort: client}
    - {name: peer, port: 7412, targetPort: peer}
    - {name: ops, port: 7413, targetPort: ops}
---
# The bootstrap address for clients. It leads to a node that is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "dlog.name" . }}
  {{- include "dlog.metadata" . | nindent 2 }}
spec:
  selector:
    {{- include "dlog.selector" . | nindent 4 }}
  ports:
    - {name: client, port: 7411, targetPort: client}
