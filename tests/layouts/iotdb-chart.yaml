# The names and layout of the Helm chart in apache/iotdb-extras, installed as the release `history`: NodePort governing
# Services, short addresses, and subPaths.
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
  type: NodePort
  ports: [{ name: rpc, protocol: TCP, port: 80, targetPort: 80 }]
---
apiVersion: v1
kind: Service
metadata:
  name: datanode-svc
  labels: { app.kubernetes.io/managed-by: Helm }
  annotations: { meta.helm.sh/release-name: history, meta.helm.sh/release-namespace: tsdb }
spec:
  selector: { app: datanode }
  type: NodePort
  ports: [{ name: rpc, protocol: TCP, port: 6667, targetPort: 6667 }]
---
apiVersion: v1
kind: Service
metadata:
  name: jdbc-balancer
  labels: { app.kubernetes.io/managed-by: Helm }
  annotations: { meta.helm.sh/release-name: history, meta.helm.sh/release-namespace: tsdb }
spec:
  selector: { app: datanode }
  type: LoadBalancer
  ports: [{ protocol: TCP, port: 6667, targetPort: 6667 }]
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
      initContainers: [{ name: init-confignode, image: busybox, command: [touch, /iotdb/.env] }]
      containers:
        - name: confignode
          image: apache/iotdb:2.0.5-standalone
          command: [/bin/bash, -c, "/iotdb/sbin/entrypoint.sh confignode; true"]
          env:
            - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: cn_internal_address, value: "$(POD_NAME).confignode-svc.tsdb" }
            - { name: cn_seed_config_node, value: "confignode-0.confignode-svc.tsdb:10710" }
            - { name: schema_replication_factor, value: "3" }
            - { name: data_replication_factor, value: "2" }
          resources: { requests: { cpu: "1", memory: 2Gi } }
          volumeMounts:
            - { name: map-confignode, mountPath: /iotdb/data, subPath: data }
            - { name: map-confignode, mountPath: /iotdb/ext, subPath: ext }
            - { name: map-confignode, mountPath: /iotdb/logs, subPath: logs }
  volumeClaimTemplates:
    - metadata: { name: map-confignode }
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
      initContainers: [{ name: init-datanode, image: busybox, command: [touch, /iotdb/.env] }]
      containers:
        - name: datanode
          image: apache/iotdb:2.0.5-standalone
          command: [/bin/bash, -c, "/iotdb/sbin/entrypoint.sh datanode; true"]
          env:
            - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: dn_internal_address, value: "$(POD_NAME).datanode-svc.tsdb" }
            - { name: dn_rpc_address, value: "$(POD_NAME).datanode-svc.tsdb" }
            - { name: dn_seed_config_node, value: "confignode-0.confignode-svc.tsdb:10710" }
            - { name: enable_rest_service, value: "true" }
            - { name: max_tsblock_line_number, value: "2000" }
          resources: { requests: { cpu: "2", memory: 8Gi } }
          volumeMounts:
            - { name: map-datanode, mountPath: /iotdb/data, subPath: data }
            - { name: map-datanode, mountPath: /iotdb/ext, subPath: ext }
            - { name: map-datanode, mountPath: /iotdb/logs, subPath: logs }
  volumeClaimTemplates:
    - metadata: { name: map-datanode }
      spec: { accessModes: [ReadWriteOnce], storageClassName: standard, resources: { requests: { storage: 200Gi } } }
