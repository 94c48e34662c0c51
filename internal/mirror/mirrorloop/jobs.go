package mirrorloop

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	fkerr "github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/mirror"
)

// job is something that one process of a flow does at intervals.
type job struct {
	name     string
	interval time.Duration
	run      func(context.Context) error
}

func (f *flow) jobs(t *turn) []job {
	c := newCheckpointer(f, t)
	var review time.Duration
	if f.Enabled {
		review = max(f.RefreshTopics, time.Minute)
	}
	return []job{
		{"write a heartbeat", f.Heartbeats, f.heartbeats(t)},
		{"copy topic configs", f.SyncConfigs, newConfigSync(f).run},
		{"compare the file with the source", review, f.logOmissions()},
		{"copy ACLs", f.SyncACLs, f.syncACLs()},
		{"write checkpoints", min(f.Checkpoints, cmp.Or(f.SyncGroupOffsets, f.Checkpoints)), c.run},
	}
}

// announce writes the records with which Kafka Connect describes its connectors and tasks. Nothing
// depends on them, so a failure is only logged.
func (f *flow) announce(ctx context.Context, t *turn, running bool) {
	err := f.writer.write(ctx, f.Topics.Status.Name, f.StatusRecords(t.Task, t.memberID, t.generation, running)...)
	if err == nil && running && t.Leads() {
		err = f.writer.write(ctx, f.Topics.Configs.Name, f.ConfigRecords()...)
	}
	if err != nil && ctx.Err() == nil {
		f.log.Warn("could not write the state of the connectors", "error", err)
	}
}

func (f *flow) heartbeats(t *turn) func(context.Context) error {
	prepared := false
	return func(ctx context.Context) (err error) {
		defer func() { prepared = err == nil }()
		if !prepared {
			if err := f.ensureTopics(ctx, f.target, f.Topics.Heartbeats); err != nil {
				return err
			}
		}
		if err := f.writer.write(ctx, mirror.HeartbeatsTopic, f.HeartbeatRecord(time.Now())); err != nil || prepared {
			return err
		}
		return cmp.Or(f.writer.write(ctx, f.Topics.Positions.Name, f.HeartbeatPosition()),
			f.writer.write(ctx, f.Topics.Status.Name, mirror.TopicStatus(mirror.HeartbeatConnector, t.Task, mirror.HeartbeatsTopic, time.Now())))
	}
}

func (f *flow) syncACLs() func(context.Context) error {
	reported := false
	return func(ctx context.Context) error {
		err := f.copyACLs(ctx)
		if !errors.Is(err, fkerr.SecurityDisabled) {
			return err
		}
		if !reported {
			f.log.Info("ACLs are not copied, because a cluster has no authorizer", "detail", err)
		}
		reported = true
		return nil
	}
}

func (f *flow) copyACLs(ctx context.Context) error {
	req := kmsg.DescribeACLsRequest{ResourceType: kmsg.ACLResourceTypeTopic, ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
		Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny}
	found, err := req.RequestWith(ctx, f.source)
	if err == nil {
		err = refusal(found.ErrorCode, nil)
	}
	if err != nil {
		return fmt.Errorf("list the ACLs of %s: %w", f.Source, err)
	}
	for some := range slices.Chunk(f.ACLs(found.Resources), 1000) {
		created, err := (&kmsg.CreateACLsRequest{Creations: some}).RequestWith(ctx, f.target)
		for i := 0; err == nil && i < len(created.Results); i++ {
			err = refusal(created.Results[i].ErrorCode, created.Results[i].ErrorMessage)
		}
		if err != nil {
			return fmt.Errorf("create ACLs on %s: %w", f.Target, err)
		}
	}
	return nil
}
