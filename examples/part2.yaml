kind: Partition
metadata:
  name: part2
spec:
  range:
    start: j
    end: o
  primary: pod1
