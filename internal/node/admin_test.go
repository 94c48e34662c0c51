package node_test

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/node"
	"github.com/highwater/highwater/internal/testkit/fixture"
	"github.com/highwater/highwater/internal/testkit/wait"
)

// TestAdminAnswersAreKafkas sends administrative requests, valid and invalid, in every version.
// They concern quotas, SCRAM credentials, features, partitions, and the configs of groups, client
// metrics and loggers. The responses should match those that Kafka gave to the same requests. All
// settings should survive a restart.
func TestAdminAnswersAreKafkas(t *testing.T) {
	t.Parallel()
	c := format(t)
	n := start(t, c)
	fixture.JudgeAdmin(t, n.Addr("PLAINTEXT"), n.Addr("CONTROLLER"), fixture.AdminDeviations)
	before := settings(n)
	stop(t, n)
	n = start(t, c)
	defer stop(t, n)
	after := settings(n)
	if !slices.Equal(before, after) {
		t.Errorf("before the restart\n%q\nafter it\n%q", before, after)
	}
	if len(after) < 30 {
		t.Errorf("only %d settings", len(after))
	}
}

// TestUpgradeOfKRaftVersion starts with a node that has its voters in the configuration and moves
// them into the metadata log with the upgrade step from Kafka's documentation.
func TestUpgradeOfKRaftVersion(t *testing.T) {
	t.Parallel()
	c := format(t)
	n := start(t, c)
	cl := client(t, n)
	finalized := func() int16 {
		r, err := kmsg.NewPtrApiVersionsRequest().RequestWith(t.Context(), cl)
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range r.FinalizedFeatures {
			if f.Name == metadata.KRaftVersionFeature {
				return f.MaxVersionLevel
			}
		}
		return 0
	}
	upgrade := func(validateOnly bool) {
		t.Helper()
		req := kmsg.NewPtrUpdateFeaturesRequest()
		req.ValidateOnly = validateOnly
		for name, level := range map[string]int16{metadata.KRaftVersionFeature: 1, metadata.MetadataVersionFeature: int16(metadata.LatestProductionVersion)} {
			u := kmsg.NewUpdateFeaturesRequestFeatureUpdate()
			u.Feature, u.MaxVersionLevel, u.UpgradeType = name, level, 1
			req.FeatureUpdates = append(req.FeatureUpdates, u)
		}
		r, err := req.RequestWith(t.Context(), cl)
		if err != nil || r.ErrorCode != 0 {
			t.Fatalf("%v %+v", err, r)
		}
	}
	upgrade(true)
	if level := finalized(); level != 0 {
		t.Errorf("level %d after a validation", level)
	}
	upgrade(false)
	wait.Equal(t, "1", func() string { return fmt.Sprint(finalized()) })
	req := kmsg.NewPtrDescribeQuorumRequest()
	req.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: kafka.ClusterMetadataTopic, Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}}}
	r, err := req.RequestWith(t.Context(), cl)
	if err != nil {
		t.Fatal(err)
	}
	if v := r.Topics[0].Partitions[0].CurrentVoters; len(v) != 1 || v[0].ReplicaDirectoryID != [16]byte(kafka.UUID{0: 9}) {
		t.Errorf("voters %+v", v)
	}
	upgrade(false) // already upgraded
	cl.Close()
	stop(t, n)
	n = start(t, c)
	defer func() { stop(t, n) }()
	cl = client(t, n)
	if level := finalized(); level != 1 {
		t.Errorf("level %d after a restart", level)
	}
}

// settings returns the settings that an administrator has made.
func settings(n *node.Node) []string {
	var out []string
	image := n.Image()
	for q := range image.ClientQuotas() {
		for _, v := range q.Values {
			name := ""
			for _, e := range q.Entity {
				name += e.Type + "="
				if e.Name != nil {
					name += *e.Name
				}
				name += ","
			}
			out = append(out, name+v.Key)
		}
	}
	for s := range image.Scrams() {
		out = append(out, "SCRAM "+s.User+string(s.StoredKey)+string(s.ServerKey)+string(s.Salt))
	}
	for c := range image.Configs() {
		if c.Resource.Type == metadata.ResourceGroup || c.Resource.Type == metadata.ResourceClientMetrics {
			for _, e := range c.Entries {
				out = append(out, c.Resource.Name+" "+e.Name+"="+e.Value)
			}
		}
	}
	return append(out, slices.Sorted(maps.Keys(maps.Collect(image.Features())))...)
}

// TestChangesShowAtOnce deletes topics and then, immediately after receiving the response, looks
// them up on the same node.
func TestChangesShowAtOnce(t *testing.T) {
	t.Parallel()
	n := start(t, format(t))
	defer stop(t, n)
	cl := client(t, n)
	for i := range 20 {
		name := fmt.Sprint("t", i)
		create := kmsg.NewPtrCreateTopicsRequest()
		topic := kmsg.NewCreateTopicsRequestTopic()
		topic.Topic, topic.NumPartitions, topic.ReplicationFactor = name, 1, 1
		create.Topics = append(create.Topics, topic)
		if _, err := create.RequestWith(t.Context(), cl); err != nil {
			t.Fatal(err)
		}
		remove := kmsg.NewPtrDeleteTopicsRequest()
		remove.TopicNames, remove.Topics = []string{name}, []kmsg.DeleteTopicsRequestTopic{{Topic: &name}}
		if r, err := remove.RequestWith(t.Context(), cl); err != nil || r.Topics[0].ErrorCode != 0 {
			t.Fatalf("delete %s: %+v, %v", name, r, err)
		}
		m := kmsg.NewPtrMetadataRequest()
		m.Topics = []kmsg.MetadataRequestTopic{{Topic: &name}}
		if r, err := m.RequestWith(t.Context(), cl); err != nil || r.Topics[0].ErrorCode != kerr.UnknownTopicOrPartition.Code {
			t.Errorf("%s after its deletion: %+v, %v", name, r, err)
		}
	}
}
