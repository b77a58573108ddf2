kind: Partition
metadata:
  name: part1
spec:
  range:
    start: a
    end: e
  primary: pod1
