package zktree

import (
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// Paths of single nodes.
const (
	ControllerPath = "/controller"
	MigrationPath  = "/migration"

	clusterPath      = "/cluster/id"
	epochPath        = "/controller_epoch"
	producerPath     = "/latest_producer_id_block"
	reassignmentPath = "/admin/reassign_partitions"
)

// Prefixes of the paths of many nodes.
const (
	brokersDir   = "/brokers/ids/"
	topicsDir    = "/brokers/topics/"
	deletionsDir = "/admin/delete_topics/"
	configDir    = "/config/"
	topicConfigs = configDir + "topics/"
	nodeConfigs  = configDir + "brokers/"
	userConfigs  = configDir + "users/"
	literalACLs  = "/kafka-acl/"
	prefixedACLs = "/kafka-acl-extended/prefixed/"
	tokensDir    = "/delegation_token/tokens/"
)

// Brokers watch the children of these nodes, and read what each new child names.
const (
	configChanges   = "/config/changes"
	literalChanges  = "/kafka-acl-changes"
	prefixedChanges = "/kafka-acl-extended-changes"
	tokenChanges    = "/delegation_token/token_changes"
)

const statePattern = topicsDir + "*/partitions/*/state"

// defaultName stands for every broker, user, client or address without a node of its own.
const defaultName = "<default>"

var (
	// ControlPatterns is a small read, for ParseControl.
	ControlPatterns = []string{clusterPath, ControllerPath, epochPath, MigrationPath, brokersDir + "*"}
	// AssignmentPatterns adds what Parse needs for Contents.Replicas.
	AssignmentPatterns = slices.Concat(ControlPatterns, []string{topicsDir + "*", deletionsDir + "*"})
	// Patterns reads the whole cluster.
	Patterns = slices.Concat(AssignmentPatterns, quotaPatterns, []string{
		statePattern, topicConfigs + "*", nodeConfigs + "*", literalACLs + "*/*", prefixedACLs + "*/*",
		tokensDir + "*", producerPath, reassignmentPath, configChanges, literalChanges, prefixedChanges, tokenChanges,
		// These directories show deletions.
		parent(topicsDir), parent(tokensDir), literalACLs + "*", prefixedACLs + "*",
		parent(userConfigs), userConfigs + "*/clients", configDir + "clients", configDir + "ips",
	})

	quotaPatterns = []string{userConfigs + "*", configDir + "clients/*", userConfigs + "*/clients/*", configDir + "ips/*"}
)

func partitionPath(topic string, partition int32) string {
	return topicsDir + topic + "/partitions/" + strconv.Itoa(int(partition))
}

func parent(path string) string { return path[:strings.LastIndexByte(path, '/')] }

func base(path string) string { return path[strings.LastIndexByte(path, '/')+1:] }

// owner returns the path of the topic that a node is a part of, or else the node's own path.
func owner(path string) string {
	for _, dir := range []string{topicsDir, topicConfigs, deletionsDir} {
		if rest, ok := strings.CutPrefix(path, dir); ok {
			topic, _, _ := strings.Cut(rest, "/")
			return topicsDir + topic
		}
	}
	return path
}

// secret reports whether a node may contain passwords or keys.
func secret(path string) bool {
	return slices.ContainsFunc([]string{nodeConfigs, userConfigs, tokensDir}, func(dir string) bool { return strings.HasPrefix(path+"/", dir) })
}

var escapes = strings.NewReplacer("+", "%20", "~", "%7E")

// escape encodes a name like Kafka's Sanitizer, which differs from Go for spaces and tildes.
func escape(name string) string { return escapes.Replace(url.QueryEscape(name)) }
