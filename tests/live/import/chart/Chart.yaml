# A test chart with the names and the layout of the IoTDB chart in apache/iotdb-extras (`helm` at de991c4).
apiVersion: v2
name: iotdb-cluster
version: 1.0.0
