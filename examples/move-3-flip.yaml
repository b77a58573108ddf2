kind: Partition
metadata:
  name: part1
spec:
  range:
    start: a
    end: o
  assignedPods:
    - name: srcPod
      type: proxy
    - name: dstPod
      type: primary
