# shellcheck shell=bash
# Runs deploy/prometheus.yml.

# check_scrapes JOB SED_SCRIPT: the job has to scrape three members that are online.
check_scrapes() {
  local prometheus
  mkdir /tmp/prometheus
  cp "$RELEASE/deploy/alerts.yml" /tmp/prometheus
  sed -E "$2" "$RELEASE/deploy/prometheus.yml" >/tmp/prometheus/config.yml
  daemon "$PROGRAMS/prometheus/bin/prometheus" --config.file /tmp/prometheus/config.yml \
    --storage.tsdb.path /tmp/prometheus/data --web.listen-address 127.0.0.1:9090
  prometheus=$!
  eventually prints '^3$' query "count(up{$1})"
  eventually prints '^3$' query "count(mosaik_groups_online{$1} == 1)"
  kill $prometheus
}

query() {
  curl --silent 127.0.0.1:9090/api/v1/query --data-urlencode "query=$1" | jq -r '.data.result[].value[1]'
}
