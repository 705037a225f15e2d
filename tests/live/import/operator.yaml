# The names and layout that iotdb-operator in apache/iotdb-extras gives one kind of member. The test fills in the upper-case words.
apiVersion: v1
kind: Service
metadata: { name: iotdb-MEMBER-headless, ownerReferences: [OWNER] }
spec:
  clusterIP: None
  selector: { app: iotdb-MEMBER }
  ports: [{ name: internal, port: PORT }]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: iotdb-MEMBER, ownerReferences: [OWNER] }
spec:
  serviceName: iotdb-MEMBER-headless
  replicas: 1
  selector: { matchLabels: { app: iotdb-MEMBER } }
  template:
    metadata: { labels: { app: iotdb-MEMBER } }
    spec:
      containers:
        - name: iotdb-MEMBER
          image: apache/iotdb:2.0.5-MEMBER
          env:
            - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: PREFIX_internal_address, value: "$(POD_NAME).iotdb-MEMBER-headless.tsdb.svc.cluster.local" }
            - { name: PREFIX_seed_config_node, value: "iotdb-confignode-0.iotdb-confignode-headless.tsdb.svc.cluster.local:10710" }
            - { name: enable_rest_service, value: "true" }
          resources: { limits: { cpu: "1", memory: 2Gi } }
          volumeMounts:
            - { name: iotdb-MEMBER, mountPath: /iotdb/data, subPath: data }
            - { name: iotdb-MEMBER, mountPath: /iotdb/ext, subPath: ext }
            - { name: iotdb-MEMBER, mountPath: /iotdb/logs, subPath: logs }
  volumeClaimTemplates:
    # Each PVC copies this reference, so deleting the owner deletes the data.
    - metadata: { name: iotdb-MEMBER, ownerReferences: [OWNER] }
      spec: { accessModes: [ReadWriteOnce], storageClassName: standard, resources: { requests: { storage: 10Gi } } }
