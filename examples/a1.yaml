kind: Assignment
metadata:
  name: a1
spec:
  type: InWorkerMerge
  mergeParams:
    partitions:
      - part1
      - part2
    # How long clients with outdated routes are still served. The default is 60s.
    proxyThreshold: 2s
