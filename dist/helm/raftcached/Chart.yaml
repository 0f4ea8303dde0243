apiVersion: v2
name: raftcached
description: A replicated memcached that keeps all items when a machine dies
type: application
version: 0.2.0
appVersion: 0.2.0
kubeVersion: ">=1.25.0-0"
