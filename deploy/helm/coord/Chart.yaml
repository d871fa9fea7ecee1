apiVersion: v2
name: coord
description: A replicated coordination store for AI agents
type: application
version: 0.10.0
appVersion: "0.10.0"
kubeVersion: ">=1.25.0-0"
