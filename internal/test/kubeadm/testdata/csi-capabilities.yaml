# Describes the driver of csi.yaml to the suite's External Storage specs.
StorageClass: {FromExistingClassName: csi}
InlineVolumes: [{Attributes: {}}]
ClientNodeName: worker
DriverInfo:
  Name: test.csi.nodelet.dev
  SupportedSizeRange: {Min: 1Mi}
  Capabilities:
    persistence: true
    block: true
    fsGroup: true
    exec: true
    multipods: true
    singleNodeVolume: true
    readWriteOncePod: true
    multiplePVsSameID: true
    controllerExpansion: true
    nodeExpansion: true
    offlineExpansion: true
    onlineExpansion: true
