package groups

// This file has the JSON forms of kafka-consumer-groups, which are a public interface. A number is
// -1 where there is none.

import (
	"cmp"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
)

type groupsReport[Group any] struct {
	Groups []Group `json:"groups"`
}

type listedGroup struct {
	Name  string `json:"name"`
	Type  string `json:"type"`
	State string `json:"state"`
}

type describedGroup struct {
	Name        string            `json:"name"`
	State       string            `json:"state"`
	Coordinator coordinatorReport `json:"coordinator"`
	Assignor    string            `json:"assignor"`
	Epoch       int32             `json:"epoch"`
	TargetEpoch int32             `json:"targetEpoch"`
	Members     []memberReport    `json:"members"`
	Offsets     []offsetRow       `json:"offsets,omitzero"` // nil with --members or --state
}

type coordinatorReport struct {
	ID   int32  `json:"id"`
	Host string `json:"host"`
	Port int32  `json:"port"`
}

type memberReport struct {
	ID         string            `json:"id"`
	InstanceID string            `json:"instanceId"`
	ClientID   string            `json:"clientId"`
	Host       string            `json:"host"`
	Epoch      int32             `json:"epoch"`
	Assignment []partitionReport `json:"assignment"`
	Target     []partitionReport `json:"targetAssignment"`
}

type partitionReport struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
}

// offsetRow is one line in the description of a group's offsets.
type offsetRow struct {
	partitionReport
	Offset      int64  `json:"currentOffset"`
	LeaderEpoch int32  `json:"leaderEpoch"`
	End         int64  `json:"logEndOffset"`
	Lag         *int64 `json:"lag"` // nil if unknown; a commit beyond the end makes it negative
	Member      string `json:"memberId"`
	Host        string `json:"host"`
	ClientID    string `json:"clientId"`
}

type resetReport struct {
	Executed bool        `json:"executed"`
	Offsets  []newOffset `json:"offsets"`
}

type newOffset struct {
	Group string `json:"group"`
	partitionReport
	Offset int64 `json:"newOffset"`
}

func reportGroup(d *client.GroupDescription, at client.Coordinator, offsets []offsetRow) describedGroup {
	orNone := func(n *int32) int32 { return *cmp.Or(n, new(int32(-1))) }
	out := describedGroup{Name: d.ID, State: d.State, Coordinator: coordinatorReport(at), Assignor: d.Assignor,
		Epoch: orNone(d.Epoch), TargetEpoch: orNone(d.TargetEpoch), Offsets: offsets}
	for _, m := range d.Members {
		out.Members = append(out.Members, memberReport{m.ID, m.InstanceID, m.ClientID, m.Host, orNone(m.Epoch), reportPartitions(m.Assigned), reportPartitions(m.Target)})
	}
	return out
}

func reportPartitions(keys []kafka.TopicPartition) (out []partitionReport) {
	client.SortPartitions(keys)
	for _, k := range keys {
		out = append(out, partitionReport(k))
	}
	return out
}

func reportReset(plans []resetPlan, executed bool) resetReport {
	out := resetReport{Executed: executed}
	for _, p := range plans {
		for _, k := range p.keys() {
			out.Offsets = append(out.Offsets, newOffset{p.group, partitionReport(k), p.offsets[k]})
		}
	}
	return out
}
