package cli

import (
	"github.com/highwater/highwater/internal/cli/admin"
	"github.com/highwater/highwater/internal/cli/bundle"
	"github.com/highwater/highwater/internal/cli/dev"
	"github.com/highwater/highwater/internal/cli/groups"
	"github.com/highwater/highwater/internal/cli/inspect"
	"github.com/highwater/highwater/internal/cli/kubernetes"
	"github.com/highwater/highwater/internal/cli/maintain"
	"github.com/highwater/highwater/internal/cli/migrate"
	"github.com/highwater/highwater/internal/cli/mirroring"
	"github.com/highwater/highwater/internal/cli/serve"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/cli/traffic"
	"github.com/highwater/highwater/internal/client"
)

// tools returns the table of all tools. To add a tool, add a line here.
func tools() []Tool {
	return []Tool{
		{Name: "dev", Summary: "run a single development node, or three: dev --nodes 3", Run: dev.RunDev, Own: true},
		{Name: "lab", Summary: "kill and freeze one of three nodes under load, and see what happens", Run: dev.RunLab, Own: true},
		{Name: "help", Summary: "this list, or the options of one tool", Run: runHelp, Own: true},
		{Name: "version", Summary: "the version", Run: runVersion, Own: true},
		{Name: "config", Summary: "explain and check a properties file: config check FILE…", Run: serve.RunConfig, Own: true},
		{Name: "links", Summary: "create links to this binary with the names of Kafka's tools", Run: runLinks, Own: true},
		{Name: "completion", Summary: "print the completion script for bash, zsh or fish", Run: runCompletion, Own: true},
		{Name: "manual", Summary: "print the manual page", Run: runManual, Own: true},
		{Name: "fsck", Summary: "check log directories: every file, and what Kafka would do with it", Run: inspect.RunFsck, Own: true},
		{Name: "quorum-recover", Summary: "bootstrap a new quorum after the loss of most controllers", Run: serve.RunQuorumRecover, Own: true},
		{Name: "metadata-backup", Summary: "make a node write a snapshot of the metadata, and its backup, now", Run: maintain.RunMetadataBackup, Own: true},
		{Name: "safe", Summary: "ask whether it is safe to stop a node, or to take another step", Run: maintain.RunSafe, Own: true},
		{Name: "drain", Summary: "move all leaders and replicas away from brokers", Run: maintain.RunDrain, Own: true},
		{Name: "balance", Summary: "even out replicas, leaders, racks and disk usage", Run: maintain.RunBalance, Own: true},
		{Name: "roll", Summary: "restart one node after another", Run: maintain.RunRoll, Own: true},
		{Name: "doctor", Summary: "explain under-replicated partitions", Run: maintain.RunDoctor, Own: true},
		{Name: "bundle", Summary: "write one archive for a bug report, without secrets", Run: runBundle, Own: true},
		{Name: "skip-lost", Summary: "let readers go on past records that no replica has", Run: maintain.RunSkipLost, Own: true},
		{Name: "revive-dir", Summary: "bring a failed log directory back without a restart", Run: maintain.RunReviveDir, Own: true},
		{Name: "isr-changes", Summary: "print every change of a leader or an ISR", Run: inspect.RunISRChanges, Own: true},
		{Name: "mirror", Summary: "show a mirror's progress; move consumers to the other cluster and back", Run: mirroring.RunMirror, Own: true},
		{Name: "migrate", Summary: "move a cluster from ZooKeeper to KRaft: check, status, verify, rollback", Run: migrate.Run, Own: true},
		{Name: "container", Summary: "run a node in a container, configured by KAFKA_… variables", Run: serve.RunContainer, Own: true},
		{Name: "kubernetes", Summary: "do the work of the Helm chart inside its pods", Run: runKubernetes, Own: true},

		{Name: "topics", Summary: "create, delete, describe, list and change topics", Run: admin.RunTopics},
		{Name: "configs", Summary: "show and change configurations, quotas and SCRAM credentials", Run: admin.RunConfigs},
		{Name: "client-metrics", Summary: "choose the metrics that clients push to brokers", Run: admin.RunClientMetrics},
		{Name: "acls", Summary: "list, add and remove ACLs", Run: admin.RunACLs},
		{Name: "delegation-tokens", Summary: "create, renew, expire and describe delegation tokens", Run: admin.RunDelegationTokens},
		{Name: "console-producer", Summary: "send lines of standard input as records", Run: traffic.RunConsoleProducer},
		{Name: "console-consumer", Summary: "print records", Run: traffic.RunConsoleConsumer},
		{Name: "console-share-consumer", Summary: "print records as a member of a share group", Run: traffic.RunConsoleShareConsumer},
		{Name: "producer-perf-test", Summary: "measure a producer", Run: traffic.RunProducerPerf},
		{Name: "consumer-perf-test", Summary: "measure a consumer", Run: traffic.RunConsumerPerf},
		{Name: "share-consumer-perf-test", Summary: "measure the members of a share group", Run: traffic.RunShareConsumerPerf},
		{Name: "cluster", Summary: "print a cluster's id, nodes and APIs; unregister brokers and controllers", Run: admin.RunCluster},
		{Name: "consumer-groups", Summary: "list, describe and delete consumer groups; set their offsets", Run: groups.RunConsumerGroups},
		{Name: "share-groups", Summary: "list, describe and delete share groups; set their offsets", Run: groups.RunShareGroups},
		{Name: "streams-groups", Summary: "list, describe and delete streams groups; set their offsets", Run: groups.RunStreamsGroups},
		{Name: "streams-application-reset", Summary: "reset a Kafka Streams application: its offsets and internal topics", Run: groups.RunStreamsReset},
		{Name: "groups", Summary: "list groups of all types", Run: groups.RunGroups},
		{Name: "transactions", Summary: "show transactions; find and abort hanging ones", Run: admin.RunTransactions},
		{Name: "metadata-quorum", Summary: "show the quorum of controllers; add and remove voters", Run: admin.RunMetadataQuorum},
		{Name: "metadata-shell", Summary: "browse the metadata of a cluster as a tree of files", Run: inspect.RunMetadataShell},
		{Name: "leader-election", Summary: "elect preferred leaders, or any live replica", Run: admin.RunLeaderElection},
		{Name: "features", Summary: "show and change the features of a cluster", Run: admin.RunFeatures},
		{Name: "verifiable-producer", Summary: "send numbers and print the results as JSON", Run: traffic.RunVerifiableProducer},
		{Name: "verifiable-consumer", Summary: "read as a member of a group and print events as JSON", Run: traffic.RunVerifiableConsumer},
		{Name: "verifiable-share-consumer", Summary: "read as a member of a share group and print events as JSON", Run: traffic.RunVerifiableShareConsumer},
		{Name: "transactional-message-copier", Summary: "copy a partition in transactions", Run: traffic.RunMessageCopier},
		{Name: "e2e-latency", Summary: "measure the time from sending a record to reading it", Run: traffic.RunLatency},
		{Name: "get-offsets", Summary: "print the offsets of partitions", Run: admin.RunGetOffsets},
		{Name: "delete-records", Summary: "delete the records of partitions before an offset", Run: admin.RunDeleteRecords},
		{Name: "reassign-partitions", Summary: "move partitions between brokers and log directories", Run: admin.RunReassignPartitions},
		{Name: "replica-verification", Summary: "check that the replicas of partitions have the same records", Run: admin.RunReplicaVerification},
		{Name: "log-dirs", Summary: "describe the log directories of brokers", Run: admin.RunLogDirs},
		{Name: "broker-api-versions", Summary: "print the APIs and versions of each broker", Run: admin.RunBrokerAPIVersions},
		{Name: "jmx", Summary: "print the values of MBeans, from a node's HTTP listener", Run: inspect.RunJMX},
		{Name: "dump-log", Summary: "print and check the files of a partition: segments, indexes, snapshots", Run: inspect.RunDumpLog},
		{Name: "run-class", Summary: "run the tool that corresponds to a Kafka class", Run: runClass},
		{Name: "mirror-maker", Script: "connect-mirror-maker", Summary: "copy topics and offsets between clusters (MirrorMaker 2)", Run: runMirrorMaker},
		{Name: "storage", Summary: "format and describe log directories, generate random ids", Run: serve.RunStorage},
		{Name: "server-start", Summary: "run a node", Run: serve.RunServerStart},
		{Name: "server-stop", Summary: "stop the nodes running on this machine", Run: serve.RunServerStop},
	}
}

// runBundle gives bundle the other tools, whose answers it collects.
func runBundle(e *tool.Env) int {
	return bundle.Tool{Other: func(name string, e *tool.Env) int { return e.Run(lookup(name).Run) }}.Run(e)
}

// runMirrorMaker adds the option -daemon of Kafka's script.
func runMirrorMaker(e *tool.Env) int {
	if len(e.Args) > 0 && e.Args[0] == "-daemon" {
		return serve.StartDaemon(e, "mirrorMaker.out", append([]string{"mirror-maker"}, e.Args[1:]...))
	}
	return mirroring.RunMaker(e)
}

// runKubernetes gives the chart's commands the other tools that they need.
func runKubernetes(e *tool.Env) int {
	connect := func(e *tool.Env, props []client.Property, throttle int64) (kubernetes.Cluster, error) {
		return maintain.Connect(e, props, throttle)
	}
	return kubernetes.Tool{Storage: serve.RunStorage, Connect: connect}.Run(e)
}
