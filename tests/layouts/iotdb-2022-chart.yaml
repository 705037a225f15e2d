# The names and layout of the first IoTDB chart, on a supported release: headless Services, the data at the volume's root,
# different ConfigNode ports, and a NodePort Service that was added by hand.
apiVersion: v1
kind: Secret
metadata: { name: sh.helm.release.v1.history.v1, labels: { owner: helm, name: history, status: deployed, version: "1" } }
type: helm.sh/release.v1
data: { release: cmVsZWFzZQ== }
---
apiVersion: v1
kind: Service
metadata:
  name: confignode-svc
  labels: { app.kubernetes.io/managed-by: Helm }
  annotations: { meta.helm.sh/release-name: history, meta.helm.sh/release-namespace: tsdb }
spec:
  selector: { app: confignode }
  clusterIP: None
  ports: [{ name: rpc, protocol: TCP, port: 22277, targetPort: 22277 }]
---
apiVersion: v1
kind: Service
metadata:
  name: datanode-svc
  labels: { app.kubernetes.io/managed-by: Helm }
  annotations: { meta.helm.sh/release-name: history, meta.helm.sh/release-namespace: tsdb }
spec:
  selector: { app: datanode }
  clusterIP: None
  ports: [{ name: rpc, protocol: TCP, port: 6667, targetPort: 6667 }]
---
apiVersion: v1
kind: Service
metadata:
  name: datanode-nodeport
spec:
  selector: { app: datanode }
  type: NodePort
  ports: [{ protocol: TCP, port: 6667, targetPort: 6667, nodePort: 32667 }]
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: confignode
  labels: { app.kubernetes.io/managed-by: Helm }
  annotations: { meta.helm.sh/release-name: history, meta.helm.sh/release-namespace: tsdb }
spec:
  serviceName: confignode-svc
  replicas: 3
  selector: { matchLabels: { app: confignode } }
  template:
    metadata: { labels: { app: confignode } }
    spec:
      terminationGracePeriodSeconds: 10
      containers:
        - name: confignode
          image: apache/iotdb:2.0.5-standalone
          command: [/bin/bash, -c, "/iotdb/sbin/entrypoint.sh confignode; true"]
          env:
            - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: cn_internal_address, value: "$(POD_NAME).confignode-svc.tsdb" }
            - { name: cn_seed_config_node, value: "confignode-0.confignode-svc.tsdb:22277" }
            - { name: schema_replication_factor, value: "3" }
            - { name: data_replication_factor, value: "2" }
            - { name: cn_internal_port, value: "22277" }
            - { name: cn_consensus_port, value: "22278" }
          resources: { requests: { cpu: "1", memory: 2Gi } }
          volumeMounts:
            - { name: data, mountPath: /iotdb/data }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec: { accessModes: [ReadWriteOnce], storageClassName: standard, resources: { requests: { storage: 10Gi } } }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: datanode
  labels: { app.kubernetes.io/managed-by: Helm }
  annotations: { meta.helm.sh/release-name: history, meta.helm.sh/release-namespace: tsdb }
spec:
  serviceName: datanode-svc
  replicas: 3
  selector: { matchLabels: { app: datanode } }
  template:
    metadata: { labels: { app: datanode } }
    spec:
      terminationGracePeriodSeconds: 10
      containers:
        - name: datanode
          image: apache/iotdb:2.0.5-standalone
          command: [/bin/bash, -c, "/iotdb/sbin/entrypoint.sh datanode; true"]
          env:
            - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: dn_internal_address, value: "$(POD_NAME).datanode-svc.tsdb" }
            - { name: dn_rpc_address, value: "$(POD_NAME).datanode-svc.tsdb" }
            - { name: dn_seed_config_node, value: "confignode-0.confignode-svc.tsdb:22277" }
            - { name: enable_rest_service, value: "true" }
          resources: { requests: { cpu: "2", memory: 8Gi } }
          volumeMounts:
            - { name: data, mountPath: /iotdb/data }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec: { accessModes: [ReadWriteOnce], storageClassName: standard, resources: { requests: { storage: 20Gi } } }
