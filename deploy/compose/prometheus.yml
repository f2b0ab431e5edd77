global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yml]

scrape_configs:
  - job_name: orbitkv
    static_configs:
      - targets: ["node-1:9090", "node-2:9090", "node-3:9090"]
