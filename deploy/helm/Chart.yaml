apiVersion: v2
name: highwater
description: Apache Kafka's replicated log and KRaft quorum in one small binary
type: application
version: 0.6.0
appVersion: 0.6.0
kubeVersion: ">=1.27.0-0"
keywords: [kafka, kraft]
