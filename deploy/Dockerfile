# One image for stores, placement members, tasks and commands. From the root of the sources:
#   docker build --file deploy/Dockerfile --tag braid:0.16.0 .
ARG NODE_IMAGE=node:26-trixie-slim

FROM ${NODE_IMAGE} AS build
# The compiler builds the LevelDB binding that verifies checksums. It does not get into the final image.
RUN command -v c++ || (apt-get update && apt-get install --yes --no-install-recommends g++)
WORKDIR /opt/braid
COPY package.json package-lock.json ./
RUN npm ci --ignore-scripts --no-audit --no-fund
COPY . .
# Nothing can be installed into a running container, so the libraries for Kafka, S3 and encryption stay.
RUN npm run build \
 && rm -rf .tmp \
 && npm pkg delete devDependencies scripts peerDependenciesMeta.@platformatic/kafka \
    peerDependenciesMeta.@aws-sdk/client-s3 peerDependenciesMeta.age-encryption \
 && npm prune --ignore-scripts --no-audit --no-fund

FROM ${NODE_IMAGE}
COPY --from=build /opt/braid /opt/braid
RUN ln -s /opt/braid/dist/cli/main.js /usr/local/bin/braid \
 && install -d -o 1000 -g 1000 /var/lib/braid
# As process 1, a server runs as its own child, so that it can still exit when its disk hangs. Under an init process
# (docker run --init) it needs no child, provided that the size of the thread pool is set.
ENV NODE_ENV=production UV_THREADPOOL_SIZE=16 MALLOC_ARENA_MAX=2 MALLOC_MMAP_THRESHOLD_=2097152 MALLOC_TRIM_THRESHOLD_=33554432
USER 1000:1000
WORKDIR /var/lib/braid
EXPOSE 2379 2381 2390 20160 20180
ENTRYPOINT ["braid"]
CMD ["--help"]
