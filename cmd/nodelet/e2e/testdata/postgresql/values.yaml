maxConnections: 20
autoscaling: false
