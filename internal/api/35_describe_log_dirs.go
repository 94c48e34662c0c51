package api

// DescribeLogDirs, versions 0 to 5 (KIP-113, 827 disk space, 1066 cordoned directories). It returns
// this broker's log directories and their contents.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/balance"
	"github.com/highwater/highwater/internal/cluster/liveness"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/partition/repair"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// DescribeLogDirs handles API 35. A request without topics returns all of them.
func (b *Broker) DescribeLogDirs(r *rpc.Request) *rpc.Pending {
	var req kmsg.DescribeLogDirsRequest
	if !decode(r, &req) {
		return nil
	}
	want := func(kafka.TopicPartition) bool { return true }
	if req.Topics == nil && !r.Reserve(rpc.Answer, len(b.Replicas().All())*perLog) {
		return nil
	}
	if req.Topics != nil {
		asked := make(map[kafka.TopicPartition]bool)
		for _, t := range req.Topics {
			for _, p := range t.Partitions {
				asked[kafka.TopicPartition{Topic: t.Topic, Partition: p}] = true
			}
		}
		want = func(tp kafka.TopicPartition) bool { return asked[tp] }
	}
	cordons := b.Image().MetadataVersion().Facts().CordonedLogDirsSupported
	resp := kmsg.NewPtrDescribeLogDirsResponse()
	if s := safeguard.StatusOf(b.Image()); s.On != nil {
		s.Rolling = b.Rolling != nil && b.Rolling()
		extension.Safeguards.SetJSON(&resp.UnknownTags, s)
	}
	if ignored := safeguard.IgnoredMinISROf(b.Image()); ignored.Files != nil {
		extension.IgnoredMinISR.SetJSON(&resp.UnknownTags, ignored)
	}
	if racks := safeguard.ControllerRacks(b.Image()); len(racks) > 0 {
		extension.ControllerRacks.SetJSON(&resp.UnknownTags, racks)
	}
	if overloads := b.Gates.Overloads(); len(overloads) > 0 {
		extension.Overloads.SetJSON(&resp.UnknownTags, overloads)
	}
	if b.ConversionShortage != nil {
		if shortage, ok := b.ConversionShortage(); ok {
			extension.ConversionWaits.SetJSON(&resp.UnknownTags, shortage)
		}
	}
	if b.MemoryShortage != nil {
		if shortage, ok := b.MemoryShortage(); ok {
			extension.MemoryShortage.SetJSON(&resp.UnknownTags, shortage)
		}
	}
	if b.Durability != nil && extension.Durability.IsSet(&req.UnknownTags) {
		extension.Durability.SetJSON(&resp.UnknownTags, b.Durability())
	}
	if extension.Traffic.IsSet(&req.UnknownTags) {
		extension.Traffic.Set(&resp.UnknownTags, b.Replicas().Served(r.Now).Encode())
	}
	// A loss outlasts its replica, so the request's partitions don't select among them.
	if losses := b.Replicas().Losses(); req.Topics == nil && len(losses) > 0 {
		extension.Losses.SetJSON(&resp.UnknownTags, losses)
	}
	var uncleanable map[kafka.TopicPartition]error
	if b.Uncleanable != nil {
		uncleanable = b.Uncleanable()
	}
	dirs := b.Replicas().LogDirs(want)
	if extension.Disks.IsSet(&req.UnknownTags) {
		extension.Disks.SetJSON(&resp.UnknownTags, b.dirFacts(dirs))
	}
	for _, d := range dirs {
		rd := kmsg.NewDescribeLogDirsResponseDir()
		rd.Dir = d.Name
		switch {
		case d.Offline:
			rd.ErrorCode = kerr.KafkaStorageError.Code
		case d.Err != nil:
			causesOf(r).log(kerr.UnknownServerError.With("log directory %s: %v", d.Name, d.Err))
			rd.ErrorCode = kerr.UnknownServerError.Code
		default:
			rd.TotalBytes, rd.UsableBytes, rd.IsCordoned = d.Total, d.Usable, d.Cordoned && cordons
			if d.Space.Full {
				repair.SetFull(&rd, d.Space.Resume)
			}
			b.describeLogs(&rd, d.Logs, uncleanable)
			if b.Replicas().Impaired(d.Name) {
				liveness.MarkImpaired(&rd)
			}
		}
		resp.Dirs = append(resp.Dirs, rd)
	}
	respond(r, resp)
	return nil
}

func (b *Broker) dirFacts(dirs []replica.LogDir) map[string]balance.DirFacts {
	all := map[string]balance.DirFacts{}
	for _, d := range dirs {
		f := balance.DirFacts{Reserve: d.Space.Reserve, Leaving: d.Deleted}
		if b.FileSystemOf != nil {
			f.Device, f.Withheld = b.FileSystemOf(d.Name)
		}
		all[d.Name] = f
	}
	return all
}

// describeLogs adds a directory's logs to the response, grouped by topic.
func (b *Broker) describeLogs(rd *kmsg.DescribeLogDirsResponseDir, logs []replica.LogInfo, uncleanable map[kafka.TopicPartition]error) {
	topics := make(map[string]int)
	for _, l := range logs {
		n, ok := topics[l.Partition.Topic]
		if !ok {
			n = len(rd.Topics)
			topics[l.Partition.Topic] = n
			rt := kmsg.NewDescribeLogDirsResponseDirTopic()
			rt.Topic = l.Partition.Topic
			rd.Topics = append(rd.Topics, rt)
		}
		rp := kmsg.NewDescribeLogDirsResponseDirTopicPartition()
		rp.Partition, rp.Size, rp.OffsetLag, rp.IsFuture = l.Partition.Partition, l.Size, l.Lag, l.Future
		if !l.Future {
			repair.SetFindings(&rp, b.Replicas().Findings(l.Partition))
			b.describeTier(&rp, l.Partition)
			if err := b.Replicas().UnsavedTail(l.Partition); err != nil {
				extension.UnsavedTail.Set(&rp.UnknownTags, []byte(err.Error()))
			}
			if err := uncleanable[l.Partition]; err != nil {
				extension.UncleanableLog.Set(&rp.UnknownTags, []byte(err.Error()))
			}
		}
		rd.Topics[n].Partitions = append(rd.Topics[n].Partitions, rp)
	}
}

// describeTier says how much of a tiered partition is not uploaded yet, and what is wrong with it.
func (b *Broker) describeTier(rp *kmsg.DescribeLogDirsResponseDirTopicPartition, tp kafka.TopicPartition) {
	if r, err := b.Replicas().Lookup(tp.Topic, tp.Partition); err == nil {
		if log := r.Log(); log.Tier().On() {
			skips := b.Config().FollowerFetchLastTieredOffsetEnable() && log.Config().Tier.Copies()
			extension.BytesToCopy.SetJSON(&rp.UnknownTags, balance.Backlog{Bytes: log.PendingUploadBytes(), Only: skips})
		}
		if f := b.Replicas().Remote().Findings(r); f.Any() {
			extension.RemoteFindings.SetJSON(&rp.UnknownTags, f)
		}
	}
}
