package capture

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/backup/archive"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/objstore/objstoretest"
	"github.com/highwater/highwater/internal/testkit/must"
)

// A state of release 0.5.0 has no fingerprints, so the comparison needs its packs. A bad disk or a
// storage class for archives fails those reads without proving a loss.
func TestFullCopyReplacesUnreadablePacks(t *testing.T) {
	f, ctx := newFixture(t), t.Context()
	f.Store.Runtime = hurriedRuntime{f.Store.Runtime}
	var cluster string
	f.run(func(_ int, s *backup.Summary) bool {
		cluster = s.Cluster
		return true
	})
	w := archive.Open(f.Store, cluster).NewWriter(ctx, "02")
	state, err := w.Resume(f.Log)
	must.Succeed(t, err)
	for i := range state.Cursors {
		state.Cursors[i].LastBatch = 0
	}
	must.Succeed(t, w.CommitPoint(state))
	f.Store.Bucket.(*objstoretest.Faulty).Decide = func(op, key string) objstoretest.Fault {
		if op == "read" && strings.HasPrefix(key, "packs/") && strings.Contains(key, "/01-") {
			return objstoretest.Fail
		}
		return objstoretest.None
	}
	f.Run, f.Full, f.Once, f.Completed = "03", true, true, nil
	must.Succeed(t, Run(ctx, f.Options))
}

// offlineNetwork shows the topic output without a leader.
type offlineNetwork struct{ backup.Network }

func (n offlineNetwork) Request(address string, req kmsg.Request, timeout time.Duration) (kmsg.Response, error) {
	resp, err := n.Network.Request(address, req, timeout)
	if m, ok := resp.(*kmsg.MetadataResponse); ok {
		for _, t := range m.Topics {
			if t.Topic != nil && *t.Topic == "output" {
				t.Partitions[0].Leader = -1
			}
		}
	}
	return resp, err
}

func TestFullCopyGoesOnWithoutOfflinePartition(t *testing.T) {
	f := newFixture(t)
	f.run(func(int, *backup.Summary) bool { return true })
	f.Network, f.Run, f.Full, f.Patience = offlineNetwork{f.Network}, "02", true, 300*time.Millisecond
	f.run(func(_ int, s *backup.Summary) bool {
		if len(s.Lacks) != 1 || s.Lacks[0].Kind != backup.Behind {
			t.Errorf("the lacks are %v", s.Lacks)
		}
		return true
	})
}

// hidingNetwork shows the topic output as a broker does to a login without any right on it.
type hidingNetwork struct{ backup.Network }

func (n hidingNetwork) Request(address string, req kmsg.Request, timeout time.Duration) (kmsg.Response, error) {
	resp, err := n.Network.Request(address, req, timeout)
	if m, ok := resp.(*kmsg.MetadataResponse); ok {
		i := slices.IndexFunc(m.Topics, func(t kmsg.MetadataResponseTopic) bool { return t.Topic != nil && *t.Topic == "output" })
		switch {
		case i < 0:
		case req.(*kmsg.MetadataRequest).Topics == nil:
			m.Topics = slices.Delete(m.Topics, i, i+1)
		default:
			m.Topics[i].ErrorCode = kerr.TopicAuthorizationFailed.Code
		}
	}
	return resp, err
}

func TestFullCopyNamesHiddenTopic(t *testing.T) {
	f := newFixture(t)
	f.run(func(int, *backup.Summary) bool { return true })
	f.Network, f.Run, f.Full = hidingNetwork{f.Network}, "02", true
	f.run(func(_ int, s *backup.Summary) bool {
		if backup.Judge(s).Count(backup.Behind) != 1 {
			t.Errorf("the lacks are %v", s.Lacks)
		}
		return true
	})
}
