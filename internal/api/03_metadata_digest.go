package api

import (
	"encoding/binary"

	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/zeebo/xxh3"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// addDigest answers extension.TopicsDigest. Two brokers have the same digest if they would tell
// this client the same about all topics, in Metadata and in DescribeConfigs. So a tool needs to ask
// only one of them. What the client may not see is left out, because a digest would confirm a
// guess.
func (b *Broker) addDigest(r *rpc.Request, req *kmsg.MetadataRequest, image *metadata.Image, resp *kmsg.MetadataResponse) {
	if !extension.TopicsDigest.IsSet(&req.UnknownTags) {
		return
	}
	d, seesConfigs := digest{hash: xxh3.New()}, false
	for t := range image.Topics() {
		if !b.Authorize.quietly(r, kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeTopic, t.Name) {
			continue
		}
		d.topic(image, r.Conn.Listener, t)
		if b.Authorize.quietly(r, kmsg.ACLOperationDescribeConfigs, kmsg.ACLResourceTypeTopic, t.Name) {
			d.overrides(image, t.Name)
			seesConfigs = true
		}
	}
	if seesConfigs {
		for _, e := range b.Config().DescribeTopic(nil) {
			d.number(int64(e.Source))
			if e.Value != nil {
				d.text(*e.Value)
			}
		}
		d.number(int64(safeguard.MinISR(image, "", b.ID, b.Config().FileMinISR())))
	}
	sum := d.hash.Sum128().Bytes()
	extension.TopicsDigest.Set(&resp.UnknownTags, sum[:])
}

// digest hashes values, and each list with its length.
type digest struct {
	hash    *xxh3.Hasher
	scratch [binary.MaxVarintLen64]byte
}

func (d *digest) topic(image *metadata.Image, listener string, t *metadata.Topic) {
	d.text(t.Name)
	_, _ = d.hash.Write(t.ID[:]) // never fails
	d.number(int64(t.Len()))
	for _, p := range t.Partitions() {
		leader, _ := leaderFor(image, listener, &p, 0)
		d.number(int64(leader))
		d.number(int64(p.LeaderEpoch))
		for _, ids := range [][]kafka.BrokerID{p.Replicas, p.ISR, p.Adding, p.Removing} {
			hashIDs(d, ids)
		}
		hashIDs(d, offline(image, listener, &p))
	}
}

func (d *digest) overrides(image *metadata.Image, topic string) {
	var entries []metadata.ConfigEntry
	if c := image.Config(metadata.Resource{Type: metadata.ResourceTopic, Name: topic}); c != nil {
		entries = c.Entries
	}
	d.number(int64(len(entries)))
	for _, e := range entries {
		d.text(e.Name)
		d.text(e.Value)
	}
}

func hashIDs[ID ~int32](d *digest, ids []ID) {
	d.number(int64(len(ids)))
	for _, id := range ids {
		d.number(int64(id))
	}
}

func (d *digest) number(n int64) {
	_, _ = d.hash.Write(binary.AppendVarint(d.scratch[:0], n)) // never fails
}

func (d *digest) text(s string) {
	d.number(int64(len(s)))
	_, _ = d.hash.WriteString(s) // never fails
}
