#!/usr/bin/env bash
# Restarts the PD members and then the stores, one at a time, with the current image and settings.
# It stops a process only while all others are ready, and a ready store only if every region keeps its majority without it.
# A single process that is not ready goes first, so the same command rolls back a bad image or setting.
set -euo pipefail

namespace=${NAMESPACE:-braid}
ready_seconds=${READY_SECONDS:-600}

case ${1:-} in
  kubernetes)
    # A pod gets a new IP address, which the DNS caches of clients must learn before the next pod stops.
    settle_seconds=${SETTLE_SECONDS:-60}
    kube() { kubectl -n "$namespace" "$@"; }
    # The names come from the StatefulSets, so that a missing pod is noticed.
    list() {
      kube get statefulsets -o 'jsonpath={range .items[*]}{.spec.serviceName} {.metadata.name} {.spec.replicas}{"\n"}{end}' |
        awk -v service="braid-$1" '$1 == service { for (i = 0; i < $3; i++) print $2 "-" i }'
    }
    inside() { kube exec "$1" -- "${@:2}"; }
    recreate() { kube delete pod "$1"; }
    ;;
  compose)
    settle_seconds=${SETTLE_SECONDS:-0}
    cd "$(dirname "${BASH_SOURCE[0]}")"
    list() { docker compose config --services | awk "/^$1/" | sort; }
    inside() { docker compose exec -T "$@"; }
    recreate() { docker compose up --detach --no-deps --force-recreate "$1"; }
    ;;
  *)
    echo "usage: $0 kubernetes|compose" >&2
    exit 2
    ;;
esac

# This asks the process itself, because the state that the platform reports is several probes old.
probe="require('http').get('http://127.0.0.1:20180/readyz', { signal: AbortSignal.timeout(5000) }, (reply) => {
  process.exitCode = reply.statusCode === 200 ? 0 : 1;
  reply.pipe(process.stdout);
}).on('error', (error) => { console.log(error.message); process.exit(1); })"

await_ready() {
  local name answer deadline=$((SECONDS + ready_seconds))
  for name in "$@"; do
    until answer=$(inside "$name" node -e "$probe" 2>&1); do
      if ((SECONDS >= deadline)); then
        echo "$name is not ready: $answer" >&2
        echo "No further process was stopped. Repair $name or restore the previous image and settings, and run this script again." >&2
        exit 1
      fi
      sleep 1
    done
  done
}

restart() {
  echo "Restarting $1"
  recreate "$1"
  await_ready "$1"
  sleep "$settle_seconds"
}

members=$(list pd)
stores=$(list store)
if [[ -z $members || -z $stores ]]; then
  echo "Found no PD members or no stores. On Kubernetes, check kubectl's context and NAMESPACE ($namespace)." >&2
  exit 1
fi

resume() { inside "$1" braid ctl maintenance resume --store "$1" > /dev/null; }

unready=()
for name in $members $stores; do
  inside "$name" node -e "$probe" > /dev/null 2>&1 || unready+=("$name")
done
broken=
if ((${#unready[@]} == 1)); then
  broken=${unready[0]}
  restart "$broken"
  # The run that broke a store has left it paused.
  if grep -qxF "$broken" <<< "$stores"; then resume "$broken"; fi
fi

for member in $members; do
  [[ $member != "$broken" ]] || continue
  await_ready $members $stores
  restart "$member"
done
for store in $stores; do
  [[ $store != "$broken" ]] || continue
  await_ready $members $stores
  inside "$store" braid ctl maintenance pause --store "$store" --reason restart > /dev/null
  restart "$store"
  resume "$store"
done
echo 'All processes were restarted.'
