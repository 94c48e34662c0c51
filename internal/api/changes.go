package api

// This file records the administrative changes that leave no metadata record. Package timeline
// derives all others from the metadata log.

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/insight/timeline"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/standby"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// Journal logs changes, and remembers the newest. Any goroutine may use it.
type Journal interface {
	Record(author timeline.Author, events ...timeline.Event)
	Report(from time.Time) timeline.Report
}

// changes records what one request has changed. Unlike the request, it may be kept, so a change is
// also recorded if its client has gone. The zero value records nothing.
type changes struct {
	journal Journal
	author  timeline.Author
}

func changesOf(j Journal, r *rpc.Request) changes {
	if j == nil {
		return changes{}
	}
	return changes{j, authorOf(r)}
}

func authorOf(r *rpc.Request) timeline.Author {
	return timeline.Author{
		Principal: r.Conn.Principal, Address: r.Conn.Remote.Addr().Unmap().String(),
		ClientID: strings.Clone(r.ClientID), API: kmsg.NameForKey(r.Key),
	}
}

func (c changes) record(events ...timeline.Event) {
	if c.journal != nil {
		c.journal.Record(c.author, events...)
	}
}

// fromAdminTool recognizes the default client ids of Kafka's tools, of ours and of the console.
// Nothing else tells a reset of offsets from the commit of a consumer without a membership.
func fromAdminTool(r *rpc.Request) bool {
	return strings.HasPrefix(r.ClientID, "adminclient-") || extension.IsLocalClient(r.ClientID)
}

// onBroker returns the event for a change of this broker's replica.
func (b *Broker) onBroker(a timeline.Action, topic string, partition int32, was, is string) timeline.Event {
	return timeline.OfPartition(a, topic, partition, was, is).Of(timeline.Broker, timeline.NodeName(b.ID))
}

func offsetText(offset kafka.Offset) string {
	if offset < 0 {
		return timeline.None
	}
	return strconv.FormatInt(offset, 10)
}

// voters records the result of a request to the quorum, if it has changed the voters.
func (c changes) voters(req kmsg.Request, resp kmsg.Response) {
	if c.journal == nil || resp == nil || schema.ErrorCode(resp) != 0 {
		return
	}
	record := func(a timeline.Action, id int32, dir kafka.DirectoryID) {
		c.record(timeline.Event{Action: a, Kind: timeline.Controller, Name: fmt.Sprint(id), Detail: "directory " + dir.String()})
	}
	switch q := req.(type) {
	case *kmsg.AddRaftVoterRequest:
		record(timeline.AddVoter, q.VoterID, q.VoterDirectoryID)
	case *kmsg.RemoveRaftVoterRequest:
		record(timeline.RemoveVoter, q.VoterID, q.VoterDirectoryID)
	}
}

// abort records an administrator's marker.
func (c changes) abort(w *markerWrite) {
	if c.journal != nil && !w.marker.Committed {
		e := timeline.OfPartition(timeline.AbortTransaction, w.partition.Topic, w.partition.Partition, "", "")
		e.Detail = fmt.Sprint("producer epoch ", w.marker.ProducerEpoch)
		c.record(e.Of(timeline.Producer, fmt.Sprint(w.marker.ProducerID)))
	}
}

// order records an order of highwater standby that was accepted, or the end of a restore.
func (c changes) order(q *standby.Query, a *standby.Answer) {
	if a == nil || a.Error != "" || a.Plan == nil || len(a.Plan.Obstacles) > 0 {
		return
	}
	switch o, step := q.Order, q.Restore.Order; {
	case q.Kind == standby.AskOrder:
		if o.Confirmed && len(a.Plan.Steps) > 0 && (o.Force || len(a.Plan.Risks) == 0) {
			c.record(timeline.Event{
				Action: timeline.OrderStandby, Kind: timeline.Cluster, Key: "role",
				Old: standby.RoleName(o.Role), New: standby.RoleName(a.State.Role), Detail: o.Verb,
			})
		}
	case q.Kind == standby.RestoreStep && step != nil:
		if step.Verb == standby.FinishRestore && a.Restore.Waiting == "" && (step.AllowWiderAccess || len(a.Plan.Risks) == 0) {
			c.record(timeline.Event{Action: timeline.Restore, Kind: timeline.Cluster, Key: "point", New: step.Point.PointID})
		}
	}
}
