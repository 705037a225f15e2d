# The pods run as root, have no probes, and get 10 seconds to stop.
{{- range $name := list "confignode" "datanode" }}
{{- $pool := get $.Values $name }}
{{- $isData := eq $name "datanode" }}
{{- $address := printf "$(POD_NAME).%s-svc.%s" $name $.Release.Namespace }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
spec:
  serviceName: {{ $name }}-svc
  replicas: {{ $pool.replicas }}
  selector:
    matchLabels: { app: {{ $name }} }
  template:
    metadata:
      labels: { app: {{ $name }} }
    spec:
      terminationGracePeriodSeconds: 10
      initContainers:
        - name: init-{{ $name }}
          image: docker.io/library/busybox:1.37.0
          command: [sh, -c, "mkdir -p /iotdb/ && touch /iotdb/.env"]
          volumeMounts:
            - { name: map-{{ $name }}, mountPath: /iotdb }
      containers:
        - name: {{ $name }}
          image: {{ $.Values.image }}
          # The first two lines do what the vendor's image does itself, and the test image does not. In a DataNode another
          # command follows the entrypoint, so bash stays PID 1 and does not forward SIGTERM.
          command:
            - /bin/bash
            - -c
            - |
              sed -i 's/^MEMORY_SIZE=.*/MEMORY_SIZE={{ add $pool.heapMiB $pool.directMiB }}M/' /iotdb/conf/{{ $name }}-env.sh
              env | grep -E '^[a-z_]+=' >>/iotdb/conf/iotdb-system.properties
              /iotdb/sbin/entrypoint.sh {{ $name }}{{ if $isData }}; cp /iotdb/.env /iotdb/activation/.env{{ end }}
          envFrom:
            - configMapRef: { name: {{ $name }}-cm }
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: { fieldPath: metadata.name }
            {{- range ternary (list "dn_rpc_address" "dn_internal_address") (list "cn_internal_address") $isData }}
            - { name: {{ . }}, value: {{ quote $address }} }
            {{- end }}
            - name: {{ ternary "IOTDB_JMX_OPTS" "CONFIGNODE_JMX_OPTS" $isData }}
              value: -Xms{{ $pool.heapMiB }}M -Xmx{{ $pool.heapMiB }}M -XX:MaxDirectMemorySize={{ $pool.directMiB }}M
          ports:
            - { name: web, containerPort: 80 }
            {{- if $isData }}
            - { name: rpc, containerPort: 6667 }
            - { name: rest, containerPort: 18080 }
            - { name: internal, containerPort: 10730 }
            - { name: mpp-exchange, containerPort: 10740 }
            - { name: schema-cons, containerPort: 10750 }
            - { name: data-cons, containerPort: 10760 }
            {{- else }}
            - { name: internal, containerPort: 10710 }
            - { name: consensus, containerPort: 10720 }
            {{- end }}
          volumeMounts:
            {{- range list "data" "ext" "logs" ".env" }}
            - { name: map-{{ $name }}, mountPath: /iotdb/{{ . }}, subPath: {{ . }} }
            {{- end }}
          resources:
            requests: { cpu: 600m, memory: {{ $pool.memory }} }
  volumeClaimTemplates:
    - metadata:
        name: map-{{ $name }}
      spec:
        accessModes: [ReadWriteOnce]
        storageClassName: {{ $.Values.storageClass }}
        resources:
          requests: { storage: {{ $pool.storage }} }
{{- end }}
