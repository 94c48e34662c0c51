apiVersion: v2
name: highwater
description: Apache Kafka's replicated log and KRaft quorum in one small binary
type: application
version: 0.7.0-dev
appVersion: 0.7.0-dev
kubeVersion: ">=1.27.0-0"
keywords: [kafka, kraft]
