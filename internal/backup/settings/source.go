package settings

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/standby"
)

// Source is a cluster to read.
type Source struct {
	Network backup.Network
	// Brokers has those that can be reached. The first has the newest metadata.
	Brokers []describe.Broker
}

// timeout is half of the default request.timeout.ms of Kafka's clients.
const timeout = 15 * time.Second

var errNoBrokers = errors.New("no broker can be reached")

// Read returns the settings of a point with these topics. Catalog.Configs has an entry for exactly
// those topics whose configs are known. Catalog.Kafka is false only if Catalog.Users is complete,
// which needs withSecrets, a source that runs Highwater, and ClusterAction on it.
func (s Source) Read(topics []describe.Topic, withSecrets bool) (*backup.Settings, []backup.Lack, error) {
	if len(s.Brokers) == 0 {
		return nil, nil, errNoBrokers
	}
	r := &reading{source: s, first: s.reader(s.Brokers[0]), withSecrets: withSecrets}
	r.Catalog = describe.Catalog{
		Kafka: true, Topics: slices.Clone(topics),
		Features: map[string]int16{}, Defaults: map[string]string{}, Settings: describe.Settings{},
	}
	steps := []struct {
		name string
		read func() error
	}{
		{"features", r.features},
		{"permissions", r.permissions},
		{"catalog", r.highwaterCatalog},
		{"brokers' configs", r.brokerConfigs},
		{"topics' configs", r.topicConfigs},
		{"configs of groups and client metrics", r.listedConfigs},
		{"ACLs", r.acls},
		{"topics", r.hiddenTopics},
		{"quotas", r.quotas},
		{"SCRAM users", r.users},
		{"delegation tokens", r.tokens},
	}
	for _, step := range steps {
		err := step.read()
		if err = cmp.Or(r.first.Err, err); err != nil {
			return nil, nil, fmt.Errorf("read the %s from %s: %w", step.name, r.first.Address, err)
		}
	}
	r.Secrets = sorted(r.Secrets)
	return new(r.Settings), r.lacks, nil
}

func (s Source) reader(b describe.Broker) *describe.Reader {
	return &describe.Reader{Send: s.Network.Request, Address: b.Address, Timeout: timeout}
}

// reading is one call of Read.
type reading struct {
	source      Source
	first       *describe.Reader
	withSecrets bool

	apis      []kmsg.ApiVersionsResponseApiKey
	cluster   *kmsg.DescribeClusterResponse
	highwater *describe.Catalog // nil if the source is Kafka, or has refused
	hasTokens bool              // delegation tokens are enabled

	backup.Settings
	lacks lacks
}

func (r *reading) features() error {
	resp := r.first.Features()
	r.apis = resp.ApiKeys
	for _, f := range resp.FinalizedFeatures {
		r.Catalog.Features[f.Name] = f.MaxVersionLevel
	}
	return kerr.ForCode(resp.ErrorCode)
}

func (r *reading) permissions() error {
	r.cluster = describeCluster(r.first)
	return kerr.ForCode(r.cluster.ErrorCode)
}

func (r *reading) supports(key kmsg.Key) bool {
	return slices.ContainsFunc(r.apis, func(k kmsg.ApiVersionsResponseApiKey) bool { return k.ApiKey == key.Int16() })
}

// highwaterCatalog adds what Kafka's requests don't show. The query names no pair and no term, so
// a cluster that is part of a pair learns nothing from it.
func (r *reading) highwaterCatalog() error {
	if may(r.cluster, kmsg.ACLOperationDescribe) && !may(r.cluster, kmsg.ACLOperationClusterAction) {
		return nil // each refusal would be in the source's audit log
	}
	resp := describe.Call[kmsg.Response](r.first, calls.Standby.Request(standby.Query{Kind: standby.AskCatalog}))
	answer, err := calls.Standby.Answer(resp, nil)
	if errors.Is(err, extension.ErrUnsupported) || errors.Is(err, describe.ErrDenied) {
		return nil
	}
	if err != nil || answer.Catalog == nil {
		return err
	}
	c := answer.Catalog
	r.highwater = c
	r.Catalog.NextProducer, r.Catalog.Listeners = c.NextProducer, c.Listeners
	maps.Copy(r.Catalog.Defaults, c.Defaults)
	maps.Copy(r.Catalog.Settings, c.Settings)
	return nil
}

func describeCluster(r *describe.Reader) *kmsg.DescribeClusterResponse {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.IncludeClusterAuthorizedOperations = true
	return describe.Call[*kmsg.DescribeClusterResponse](r, req)
}

// may is false for all operations if the login lacks Describe.
func may(c *kmsg.DescribeClusterResponse, op kmsg.ACLOperation) bool {
	return c.ClusterAuthorizedOperations&(1<<op) != 0
}

// lacks collects the lacks of a point, one for each text.
type lacks []backup.Lack

func (l *lacks) add(kind backup.LackKind, text string, names ...string) {
	i := slices.IndexFunc(*l, func(x backup.Lack) bool { return x.Text == text })
	if i < 0 {
		i, *l = len(*l), append(*l, backup.Lack{Kind: kind, Text: text})
	}
	(*l)[i].Names = append((*l)[i].Names, names...)
}

// addRefusal turns a refusal into a lack, and returns any other error.
func (l *lacks) addRefusal(err error, text string, names ...string) error {
	switch kerr.Code(err) {
	case kerr.ClusterAuthorizationFailed.Code, kerr.TopicAuthorizationFailed.Code, kerr.GroupAuthorizationFailed.Code, kerr.PolicyViolation.Code:
		l.add(backup.Denied, text, names...)
		return nil
	}
	return err
}

func sorted(names []string) []string {
	slices.Sort(names)
	return slices.Compact(names)
}
