# Each ConfigMap has a whole file in one key, and reaches its pods through `envFrom`. The vendor's entrypoint reads the output of
# `env` line by line, so it takes every line of the file but the first. The pods' own variables override the addresses.
{{- $seed := printf "confignode-0.confignode-svc.%s:10710" .Release.Namespace }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: confignode-cm
data:
  iotdb-system.properties: |
    cn_internal_address=<HOSTNAME>.confignode-svc.{{ .Release.Namespace }}
    cn_seed_config_node={{ $seed }}
    config_node_consensus_protocol_class=org.apache.iotdb.consensus.ratis.RatisConsensus
    schema_replication_factor=3
    schema_region_consensus_protocol_class=org.apache.iotdb.consensus.ratis.RatisConsensus
    data_replication_factor=2
    data_region_consensus_protocol_class=org.apache.iotdb.consensus.iot.IoTConsensus
  {{- toYaml .Values.settings | nindent 2 }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: datanode-cm
data:
  iotdb-system.properties: |
    dn_rpc_address=<HOSTNAME>.datanode-svc.{{ .Release.Namespace }}
    dn_internal_address=<HOSTNAME>.datanode-svc.{{ .Release.Namespace }}
    dn_seed_config_node={{ $seed }}
    enable_rest_service=true
  {{- toYaml .Values.settings | nindent 2 }}
