package api

// AlterReplicaLogDirs, versions 0 to 2 (KIP-113). It moves this broker's replicas to other log
// directories. The response indicates that a move has started, not that it is complete; use
// DescribeLogDirs to track its progress.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/insight/timeline"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension/tieredmsg"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/loss"
	"github.com/highwater/highwater/internal/metadata/undelete"
	"github.com/highwater/highwater/internal/partition/repair"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// AlterReplicaLogDirs handles API 34.
func (b *Broker) AlterReplicaLogDirs(r *rpc.Request) *rpc.Pending {
	var req kmsg.AlterReplicaLogDirsRequest
	if !decode(r, &req) {
		return nil
	}
	if p, served := b.serveCall(r, &req); served {
		return p
	}
	// If a partition is listed twice, the last directory counts, as in Kafka.
	var order []kafka.TopicPartition
	to := make(map[kafka.TopicPartition]string)
	for _, d := range req.Dirs {
		for _, t := range d.Topics {
			for _, p := range t.Partitions {
				tp := kafka.TopicPartition{Topic: t.Topic, Partition: p}
				if _, twice := to[tp]; !twice {
					order = append(order, tp)
				}
				to[tp] = d.Dir
			}
		}
	}
	resp := kmsg.NewPtrAlterReplicaLogDirsResponse()
	topics := make(map[string]int)
	var moves []timeline.Event
	denied := b.Authorize.cluster(r, kmsg.ACLOperationAlter)
	for _, tp := range order {
		n, ok := topics[tp.Topic]
		if !ok {
			n = len(resp.Topics)
			topics[tp.Topic] = n
			rt := kmsg.NewAlterReplicaLogDirsResponseTopic()
			rt.Topic = tp.Topic
			resp.Topics = append(resp.Topics, rt)
		}
		rp := kmsg.NewAlterReplicaLogDirsResponseTopicPartition()
		err := denied
		if err == nil {
			was := b.Replicas().IntendedDir(tp)
			if err = b.Replicas().AlterDir(r.Received, tp, to[tp]); err == nil && was != to[tp] {
				moves = append(moves, b.onBroker(timeline.MoveReplica, tp.Topic, tp.Partition, was, to[tp]))
			}
		}
		causesOf(r).logPartition(tp.Topic, tp.Partition, err)
		rp.Partition, rp.ErrorCode = tp.Partition, kerr.Code(err)
		resp.Topics[n].Partitions = append(resp.Topics[n].Partitions, rp)
	}
	changesOf(b.Journal, r).record(moves...)
	respond(r, resp)
	return nil
}

// skipLost handles the request of highwater skip-lost.
func (b *Broker) skipLost(r *rpc.Request, s repair.Skip) (calls.Code, error) {
	rep, err := b.Replicas().Lookup(s.Topic, s.Partition)
	if err == nil {
		err = rep.AllowSkip(repair.Span{First: s.First, End: s.Last + 1})
	}
	if err == nil {
		changesOf(b.Journal, r).record(b.onBroker(timeline.SkipLost, s.Topic, s.Partition, offsetText(s.First)+" to "+offsetText(s.Last), timeline.None))
	}
	return calls.Code{}, err
}

// reviveDir handles the request of highwater revive-dir.
func (b *Broker) reviveDir(r *rpc.Request, v repair.Revive) (repair.Revival, error) {
	state := b.Revive(v)
	if !v.Poll && state.Error == "" {
		changesOf(b.Journal, r).record(timeline.Event{Action: timeline.ReviveDir, Kind: timeline.Broker, Name: timeline.NodeName(b.ID), Detail: v.Dir})
	}
	return state, nil
}

func (b *Broker) keptTopics(_ *rpc.Request, q undelete.Query) (undelete.Report, error) {
	return b.Replicas().Kept(q), nil
}

// acceptLosses handles the request that kafka-leader-election sends before an unclean election.
func (b *Broker) acceptLosses(r *rpc.Request, asked []repair.AcceptedLoss) (accepted []repair.AcceptedLoss, _ error) {
	for _, a := range asked {
		if b.Replicas().AcceptLoss(r.Received, kafka.TopicPartition{Topic: a.Topic, Partition: a.Partition}, a.LeaderEpoch) {
			accepted = append(accepted, a)
			changesOf(b.Journal, r).record(b.onBroker(timeline.AcceptLoss, a.Topic, a.Partition, "", ""))
		}
	}
	return accepted, nil
}

// acknowledgeLosses handles the request of highwater acknowledge-loss.
func (b *Broker) acknowledgeLosses(r *rpc.Request, asked loss.Acknowledgement) (loss.Acknowledgement, error) {
	removed, err := b.Replicas().AcknowledgeLosses(asked.Losses)
	done := loss.Acknowledgement{Losses: removed}
	if err != nil {
		done.Error = err.Error()
	}
	var events []timeline.Event
	for _, l := range removed {
		event := b.onBroker(timeline.AcknowledgeLoss, l.Topic, l.Partition, offsetText(l.First)+" to "+offsetText(l.Last), timeline.None)
		if l.Cause == loss.Unlisted {
			event.Count, event.Partitions = 0, nil
		}
		events = append(events, event)
	}
	changesOf(b.Journal, r).record(events...)
	return done, nil
}

// resumeTiered handles the request of highwater tiered resume.
func (b *Broker) resumeTiered(r *rpc.Request, q tieredmsg.Resume) (tieredmsg.Resumption, error) {
	answer := b.Replicas().Resume(r.Received, q)
	if t := b.Image().TopicByID(q.TopicID); t != nil && answer.Done && answer.End != q.After.Last+1 {
		changesOf(b.Journal, r).record(b.onBroker(timeline.ResumeTiered, t.Name, q.Partition, offsetText(answer.End), offsetText(q.After.Last+1)))
	}
	return answer, nil
}

// skipRemote handles the request of highwater skip-lost about remote records.
func (b *Broker) skipRemote(r *rpc.Request, q tieredmsg.Skip) (tieredmsg.Loss, error) {
	rep, err := b.Replicas().Lookup(q.Topic, q.Partition)
	if err != nil {
		return tieredmsg.Loss{Error: err.Error()}, nil
	}
	loss := b.Replicas().Remote().SkipLost(rep, q)
	if q.Drop && !loss.Pending && loss.Error == "" {
		changesOf(b.Journal, r).record(b.onBroker(timeline.SkipLost, q.Topic, q.Partition, offsetText(q.First)+" to "+offsetText(q.Last), timeline.None))
	}
	return loss, nil
}
