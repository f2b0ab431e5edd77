apiVersion: v2
name: orbitkv
description: A replicated OrbitKV cluster
type: application
version: 0.12.0
appVersion: 0.12.0
kubeVersion: ">=1.27.0-0"
