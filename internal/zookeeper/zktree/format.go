package zktree

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/highwater/highwater/internal/invariant"
	"github.com/highwater/highwater/internal/java"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/schema"
)

// The JSON of the znodes.
type (
	topicNode struct {
		Version  int               `json:"version"`
		ID       string            `json:"topic_id"`
		Replicas map[int32][]int32 `json:"partitions"`
		Adding   map[int32][]int32 `json:"adding_replicas"`
		Removing map[int32][]int32 `json:"removing_replicas"`
	}
	// stateNode lacks the partition epoch, which is the version of the znode.
	stateNode struct {
		Version     int     `json:"version"`
		Leader      int32   `json:"leader"`
		LeaderEpoch int32   `json:"leader_epoch"`
		ISR         []int32 `json:"isr"`
		Recovery    int8    `json:"leader_recovery_state,omitempty"`
	}
	configNode struct {
		Version int               `json:"version"`
		Config  map[string]string `json:"config"`
	}
	aclNode struct {
		Version int        `json:"version"`
		ACLs    []aclEntry `json:"acls"`
	}
	aclEntry struct {
		Principal  string `json:"principal"`
		Permission string `json:"permissionType"`
		Operation  string `json:"operation"`
		Host       string `json:"host"`
	}
	tokenNode struct {
		Version    int      `json:"version"`
		ID         string   `json:"tokenId"`
		Owner      string   `json:"owner"`
		Requester  string   `json:"tokenRequester"` // since version 3
		Renewers   []string `json:"renewers"`
		Issued     int64    `json:"issueTimestamp"`
		MaxTime    int64    `json:"maxTimestamp"`
		Expiration int64    `json:"expiryTimestamp"`
	}
	producerNode struct {
		Version int   `json:"version"`
		Broker  int32 `json:"broker"`
		First   int64 `json:"block_start,string"`
		Last    int64 `json:"block_end,string"`
	}
)

// encode returns compact JSON with sorted keys.
func encode(v any) string {
	var b strings.Builder
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	err := e.Encode(v)
	invariant.Check(err == nil, "encode a znode: %v", err)
	return strings.TrimSuffix(b.String(), "\n")
}

// decode leaves v as it is for a node without data. Kafka creates parents that way.
func decode(data []byte, v any) error {
	if len(data) == 0 {
		return nil
	}
	return json.Unmarshal(data, v)
}

// names has the names of an enum of ACLs. The index is the value in records.
type names []string

var (
	resourceTypes = names{2: "Topic", "Group", "Cluster", "TransactionalId", "DelegationToken", "User"}
	// resourceConstants are the same types in notifications.
	resourceConstants = names{2: "TOPIC", "GROUP", "CLUSTER", "TRANSACTIONAL_ID", "DELEGATION_TOKEN", "USER"}
	operations        = names{2: "All", "Read", "Write", "Create", "Delete", "Alter", "Describe", "ClusterAction", "DescribeConfigs",
		"AlterConfigs", "IdempotentWrite", "CreateTokens", "DescribeTokens"}
	permissions = names{2: "Deny", "Allow"}
	aclDirs     = names{3: literalACLs, prefixedACLs}
	mechanisms  = names{metadata.ScramSHA256: "SCRAM-SHA-256", metadata.ScramSHA512: "SCRAM-SHA-512"}
)

// value returns -1 for an unknown name.
func (n names) value(name string) int8 {
	return int8(slices.IndexFunc(n, func(s string) bool { return s != "" && strings.EqualFold(s, name) }))
}

// name returns "" for an unknown value.
func (n names) name(value int8) string {
	if value < 0 || int(value) >= len(n) {
		return ""
	}
	return n[value]
}

// quotaDirs has the folders of /config for the parts of a quota's entity, outermost first.
var quotaDirs = []quotaDir{{"users", "user"}, {"clients", "client-id"}, {"ips", "ip"}}

type quotaDir struct{ dir, entity string }

// formatQuota writes whole numbers where brokers accept nothing else.
func formatQuota(q metadata.QuotaValue) string {
	switch q.Key {
	case "producer_byte_rate", "consumer_byte_rate", "connection_creation_rate":
		return strconv.FormatInt(int64(min(q.Value, 1<<63-1024)), 10)
	}
	return java.FormatDouble(q.Value)
}

func formatScram(c *metadata.ScramCredential) string {
	b64 := base64.StdEncoding.EncodeToString
	return fmt.Sprintf("salt=%s,stored_key=%s,server_key=%s,iterations=%d", b64(c.Salt), b64(c.StoredKey), b64(c.ServerKey), c.Iterations)
}

func parseScram(user string, mechanism int8, text string) (*schema.UserScramCredentialRecord, error) {
	f := fieldsOf(text, "=")
	r := &schema.UserScramCredentialRecord{Name: user, Mechanism: mechanism, Salt: f.bytes("salt"), StoredKey: f.bytes("stored_key"),
		ServerKey: f.bytes("server_key"), Iterations: int32(f.number("iterations"))}
	return r, f.err
}

// fields reads a list of names and values. Its error never contains a value.
type fields struct {
	values map[string]string
	err    error
}

func fieldsOf(text, separator string) *fields {
	f := &fields{values: map[string]string{}}
	for field := range strings.SplitSeq(text, ",") {
		name, value, _ := strings.Cut(field, separator)
		f.values[strings.TrimSpace(name)] = strings.TrimSpace(value)
	}
	return f
}

func (f *fields) bytes(name string) []byte {
	b, err := base64.StdEncoding.DecodeString(f.values[name])
	if _, ok := f.values[name]; !ok || err != nil {
		f.err = errors.New("it has no valid " + name)
	}
	return b
}

func (f *fields) number(name string) int {
	n, err := strconv.ParseInt(f.values[name], 10, 32)
	if err != nil || n < 0 {
		f.err = errors.New("it has no valid " + name)
	}
	return int(n)
}
