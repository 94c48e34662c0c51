package cli

import (
	"github.com/highwater/highwater/internal/cli/admin"
	"github.com/highwater/highwater/internal/cli/apply"
	"github.com/highwater/highwater/internal/cli/backups"
	"github.com/highwater/highwater/internal/cli/bundle"
	"github.com/highwater/highwater/internal/cli/dev"
	"github.com/highwater/highwater/internal/cli/docs"
	"github.com/highwater/highwater/internal/cli/groups"
	"github.com/highwater/highwater/internal/cli/inspect"
	"github.com/highwater/highwater/internal/cli/kubernetes"
	"github.com/highwater/highwater/internal/cli/maintain"
	"github.com/highwater/highwater/internal/cli/migrate"
	"github.com/highwater/highwater/internal/cli/mirroring"
	"github.com/highwater/highwater/internal/cli/serve"
	"github.com/highwater/highwater/internal/cli/setup"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/cli/traffic"
	"github.com/highwater/highwater/internal/client"
)

// task is a heading of highwater help, with its tools.
type task struct {
	title string
	tools []Tool
}

// tasks returns the table of all tools. To add a tool, add a line here.
func tasks() []task {
	return []task{
		{"Try it", []Tool{
			{Name: "dev", Summary: "run a cluster on this machine: one node, or three with --nodes 3", Run: dev.RunDev, Own: true},
			{Name: "lab", Summary: "kill and freeze one of three nodes under load, and see what happens", Run: dev.RunLab, Own: true},
		}},
		{"Run a node", []Tool{
			{Name: "init", Summary: "set up a secure cluster: write a folder for each host, and install it", Run: setup.Tool{Storage: serve.RunStorage, Config: serve.RunConfig}.Run, Own: true},
			{Name: "config", Summary: "work with properties files (for a running cluster: configs)", Run: serve.RunConfig, Own: true},
			{Name: "storage", Summary: "format and describe log directories, generate random ids", Run: serve.RunStorage},
			{Name: "server-start", Summary: "run a node", Run: serve.RunServerStart, ScriptOptions: []string{"-daemon"}},
			{Name: "server-stop", Summary: "stop the nodes running on this machine", Run: serve.RunServerStop},
		}},
		{"Topics and records", []Tool{
			{Name: "topics", Summary: "create, delete, describe, list and change topics", Run: admin.RunTopics},
			{Name: "console-producer", Summary: "send lines of standard input as records", Run: traffic.RunConsoleProducer},
			{Name: "console-consumer", Summary: "print records", Run: traffic.RunConsoleConsumer},
			{Name: "console-share-consumer", Summary: "print records as a member of a share group", Run: traffic.RunConsoleShareConsumer},
			{Name: "get-offsets", Summary: "print the offsets of partitions", Run: admin.RunGetOffsets},
			{Name: "delete-records", Summary: "delete the records of partitions before an offset", Run: admin.RunDeleteRecords},
		}},
		{"Groups and transactions", []Tool{
			{Name: "groups", Summary: "list groups of all types", Run: groups.RunGroups},
			{Name: "consumer-groups", Summary: "list, describe and delete consumer groups; set their offsets", Run: groups.RunConsumerGroups},
			{Name: "share-groups", Summary: "list, describe and delete share groups; set their offsets", Run: groups.RunShareGroups},
			{Name: "streams-groups", Summary: "list, describe and delete streams groups; set their offsets", Run: groups.RunStreamsGroups},
			{Name: "streams-application-reset", Summary: "reset a Kafka Streams application: its offsets and internal topics", Run: groups.RunStreamsReset},
			{Name: "transactions", Summary: "show transactions; find and abort hanging ones", Run: admin.RunTransactions},
		}},
		{"Configs and security", []Tool{
			{Name: "configs", Summary: "show and change a running cluster's configs, quotas and SCRAM users", Run: admin.RunConfigs},
			{Name: "apply", Summary: "make topics, users, ACLs and quotas match files", Run: applyTool().RunApply, Own: true},
			{Name: "export", Summary: "print topics, users, ACLs and quotas as files for apply", Run: applyTool().RunExport, Own: true},
			{Name: "features", Summary: "show and change the features of a cluster", Run: admin.RunFeatures},
			{Name: "client-metrics", Summary: "choose the metrics that clients push to brokers", Run: admin.RunClientMetrics},
			{Name: "acls", Summary: "list, add and remove ACLs", Run: admin.RunACLs},
			{Name: "delegation-tokens", Summary: "create, renew, expire and describe delegation tokens", Run: admin.RunDelegationTokens},
		}},
		{"Maintain a cluster", []Tool{
			{Name: "safe", Summary: "ask whether a step is safe, such as stopping a node", Run: maintain.RunSafe, Own: true},
			{Name: "roll", Summary: "restart one node after another", Run: maintain.RunRoll, Own: true},
			{Name: "drain", Summary: "move all leaders and replicas away from brokers", Run: maintain.RunDrain, Own: true},
			{Name: "balance", Summary: "even out replicas, leaders, racks and disk usage", Run: maintain.RunBalance, Own: true},
			{Name: "undelete", Summary: "bring a deleted topic back", Run: maintain.RunUndelete, Own: true},
			{Name: "backup", Summary: "back up a cluster, and restore it to a point in time (preview)", Run: backups.Run, Own: true},
			{Name: "standby", Summary: "keep a second cluster that clients follow (preview)", Run: maintain.RunStandby, Own: true},
			{Name: "reassign-partitions", Summary: "move partitions between brokers and log directories", Run: admin.RunReassignPartitions},
			{Name: "leader-election", Summary: "elect preferred leaders, or any live replica", Run: admin.RunLeaderElection},
			{Name: "cluster", Summary: "print a cluster's id, nodes and APIs; unregister nodes", Run: admin.RunCluster},
			{Name: "metadata-quorum", Summary: "show the quorum of controllers; add and remove voters", Run: admin.RunMetadataQuorum},
			{Name: "metadata-backup", Summary: "make a node write a snapshot of the metadata, and its backup, now", Run: maintain.RunMetadataBackup, Own: true},
		}},
		{"Find a problem", []Tool{
			{Name: "lag", Summary: "show how far each group is behind, and why", Run: maintain.RunLag, Own: true},
			{Name: "doctor", Summary: "find what is wrong with brokers, disks, partitions and the quorum", Run: maintain.RunDoctor, Own: true},
			{Name: "clients", Summary: "list who uses the cluster, a topic or a group, busiest first", Run: maintain.RunClients, Own: true},
			{Name: "top", Summary: "rank brokers, topics and partitions by traffic or size", Run: maintain.RunTop, Own: true},
			{Name: "isr-changes", Summary: "print every change of a leader or an ISR", Run: inspect.RunISRChanges, Own: true},
			{Name: "log-dirs", Summary: "describe the log directories of brokers", Run: admin.RunLogDirs},
			{Name: "replica-verification", Summary: "check that the replicas of partitions have the same records", Run: admin.RunReplicaVerification},
			{Name: "broker-api-versions", Summary: "print the APIs and versions of each broker", Run: admin.RunBrokerAPIVersions},
			{Name: "jmx", Summary: "print the values of MBeans, from a node's HTTP listener", Run: inspect.RunJMX},
			{Name: "fsck", Summary: "check log directories: every file, and what Kafka would do with it", Run: inspect.RunFsck, Own: true},
			{Name: "dump-log", Summary: "print and check segments, indexes and snapshots", Run: inspect.RunDumpLog},
			{Name: "metadata-shell", Summary: "browse the metadata of a cluster as a tree of files", Run: inspect.RunMetadataShell},
			{Name: "bundle", Summary: "write one archive for a bug report, without secrets", Run: runBundle, Own: true},
		}},
		{"Recover", []Tool{
			{Name: "revive-dir", Summary: "bring a failed log directory back without a restart", Run: maintain.RunReviveDir, Own: true},
			{Name: "acknowledge-loss", Summary: "end the report of records that were lost", Run: maintain.RunAcknowledgeLoss, Own: true},
			{Name: "skip-lost", Summary: "let readers go on past records that no replica has", Run: maintain.RunSkipLost, Own: true},
			{Name: "commit-transaction", Summary: "commit a transaction that has lost its end marker", Run: maintain.RunCommitTransaction, Own: true},
			{Name: "recover-records", Summary: "get lost records back from .diverged and .aside files", Run: maintain.RunRecoverRecords, Own: true},
			{Name: "rewind-groups", Summary: "take groups back to their last commits before a loss", Run: maintain.RunRewindGroups, Own: true},
			{Name: "tiered", Summary: "recover tiered topics from their bucket (preview)", Run: maintain.RunTiered, Own: true},
			{Name: "metadata-rewind", Summary: "let a node go on without the end of its metadata log", Run: serve.RunMetadataRewind, Own: true},
			{Name: "quorum-recover", Summary: "bootstrap a new quorum after the loss of most controllers", Run: serve.RunQuorumRecover, Own: true},
		}},
		{"Mirror and migrate", []Tool{
			{Name: "mirror-maker", Script: "connect-mirror-maker", Summary: "run MirrorMaker 2, which copies topics and offsets between clusters", Run: runMirrorMaker},
			{Name: "mirror", Summary: "watch MirrorMaker and fail over (to run it: mirror-maker)", Run: mirroring.RunMirror, Own: true},
			{Name: "migrate", Summary: "move a cluster from ZooKeeper to KRaft", Run: migrate.Run, Own: true},
		}},
		{"Measure and test", []Tool{
			{Name: "producer-perf-test", Summary: "measure a producer", Run: traffic.RunProducerPerf},
			{Name: "consumer-perf-test", Summary: "measure a consumer", Run: traffic.RunConsumerPerf},
			{Name: "share-consumer-perf-test", Summary: "measure the members of a share group", Run: traffic.RunShareConsumerPerf},
			{Name: "e2e-latency", Summary: "measure the time from sending a record to reading it", Run: traffic.RunLatency},
			{Name: "verifiable-producer", Summary: "send numbers and print the results as JSON", Run: traffic.RunVerifiableProducer},
			{Name: "verifiable-consumer", Summary: "read as a member of a group and print events as JSON", Run: traffic.RunVerifiableConsumer},
			{Name: "verifiable-share-consumer", Summary: "read as a member of a share group and print events as JSON", Run: traffic.RunVerifiableShareConsumer},
			{Name: "transactional-message-copier", Summary: "copy a partition in transactions", Run: traffic.RunMessageCopier},
		}},
		{"This program", []Tool{
			{Name: "help", Summary: "list every tool, or show the options of one", Run: runHelp, Own: true},
			{Name: "docs", Summary: "search the manual of this release, or print a page", Run: docs.Run, Own: true},
			{Name: "version", Summary: "print the version", Run: runVersion, Own: true},
			{Name: "links", Summary: "create links to this binary with the names of Kafka's tools", Run: runLinks, Own: true},
			{Name: "completion", Summary: "print the completion script for bash, zsh or fish", Run: runCompletion, Own: true},
			{Name: "manual", Summary: "print the manual page", Run: runManual, Own: true},
		}},
		{"Called by scripts, images and the Helm chart", []Tool{
			{Name: "run-class", Summary: "run the tool that corresponds to a Kafka class", Run: runClass, ScriptOptions: []string{"-daemon", "-name", "-loggc"}},
			{Name: "container", Summary: "run a node in a container, configured by KAFKA_… variables", Run: serve.RunContainer, Own: true},
			{Name: "kubernetes", Summary: "do the work of the Helm chart inside its pods", Run: runKubernetes, Own: true},
		}},
	}
}

func tools() (all []Tool) {
	for _, k := range tasks() {
		all = append(all, k.tools...)
	}
	return all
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

// applyTool gives apply the moves of balance.
func applyTool() apply.Tool {
	return apply.Tool{Connect: func(e *tool.Env, props []client.Property, throttle int64) (apply.Session, error) {
		return maintain.Connect(e, props, throttle)
	}}
}

// runKubernetes gives the chart's commands the other tools that they need.
func runKubernetes(e *tool.Env) int {
	connect := func(e *tool.Env, props []client.Property, throttle int64) (kubernetes.Cluster, error) {
		return maintain.Connect(e, props, throttle)
	}
	return kubernetes.Tool{Storage: serve.RunStorage, Connect: connect}.Run(e)
}
