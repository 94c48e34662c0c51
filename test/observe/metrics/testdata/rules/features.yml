# One rule for each feature that public files rarely use.
lowercaseOutputLabelNames: yes
includeObjectNames: ["kafka.*:*"]
excludeObjectNames: ["kafka.log:name=LogStartOffset,*"]
rules:
  - {pattern: 'current-state: (?<state>\w+)', name: 'state_${state}_info', value: 1, type: GAUGE}
  - {pattern: 'app-info, id=(\d+)><>Version: (.+)', name: 1st--version, value: $1, cache: true, labels: {Shown: '\$$20', empty: ''}}
  - {pattern: 'RequestMetrics', name: ''}
  - {pattern: 'name=Size, topic=(.+), partition=(.+)><>Value', name: size, type: COUNTER, valueFactor: 8, labels: {t: $1, p: $2}}
  - {pattern: 'name=Isr\w+PerSec><>Count', name: repeated_total, type: GAUGE}
  - {pattern: 'ReplicaManager.*one_minute_rate', attrNameSnakeCase: true}
  - {pattern: '(\w+)<type=ReplicaManager, name=(\w+)><>RateUnit: (\w+)', name: $1_$2_$3, value: 1}
  - {pattern: 'KafkaController, name=(?!Last)(\w+)><>Value', name: first, name: controller_$1_created}
