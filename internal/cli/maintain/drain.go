package maintain

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/admin"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
	"github.com/highwater/highwater/internal/maintenance/safety"
	"github.com/highwater/highwater/internal/metadata"
)

const aboutDrain = `Moves all leaders and replicas away from brokers, and cordons them so that they get no new ones.

  highwater drain BROKER… --bootstrap-server HOST:PORT [--throttle BYTES]
  highwater drain BROKER… --bootstrap-server HOST:PORT --undo

It shows its plan and asks before it changes anything. You can interrupt it and repeat it.
If the copies stand still, it says what doctor finds on their brokers.
The exit status is 1 for a refusal, or if the drained brokers still report lost records. It is 2 for an error.
`

const (
	cordonKey     = "cordoned.log.dirs"
	cordonVersion = 30 // metadata.version 4.3-IV0
)

// RunDrain implements highwater drain.
func RunDrain(e *tool.Env) int { return runMaintenance(e, drainCommand) }

func drainCommand(base *maintenance) error {
	undo := base.Flag("undo", "Let the brokers accept new replicas again. This moves nothing back; highwater balance does.")
	base.addOutageOption()
	m, err := newMover(base, aboutDrain)
	if err != nil {
		return err
	}
	ids, err := nodeIDs(m.Rest)
	if err != nil {
		return err
	}
	if len(ids) == 0 {
		return errors.New("name the brokers by their ids, for example: highwater drain 3")
	}
	if m.Has(undo) && m.Has(m.acceptOutage) {
		return errors.New("--undo causes no outage; leave out --accept-outage")
	}
	for _, id := range ids {
		if slices.Contains(m.excluded, id) {
			return fmt.Errorf("broker %d can't be both drained and excluded", id)
		}
	}
	if err := m.connect(); err != nil {
		return err
	}
	v, err := m.steadyView()
	if err != nil {
		return err
	}
	if m.Has(undo) {
		return m.undoDrain(v, ids)
	}
	if err := m.checkAcceptedTopics(v); err != nil {
		return err
	}
	return m.drain(v, ids)
}

func (m *mover) drain(v *clusterView, ids []kafka.BrokerID) error {
	m.drains = true
	moves, err := m.planDrain(v, ids)
	if err != nil {
		return err
	}
	supported, err := m.supportsCordons()
	if err != nil {
		return err
	}
	cordon := []kafka.BrokerID{}
	for _, id := range ids {
		switch b, _ := v.Broker(id); {
		case !supported:
			m.Env.Printf("Broker %d can't be cordoned before metadata.version 4.3, so new topics may still use it.\n", id)
		case !b.Live:
			m.Env.Printf("Broker %d is down and can't be cordoned, so new topics may use it until you unregister it.\n", id)
		default:
			m.Env.Printf("Broker %d will get no new replicas (%s=*) until you run this command with --undo.\n", id, cordonKey)
			cordon = append(cordon, id)
		}
	}
	m.report.Cordon = cordon
	m.noteLosses(v, ids)
	if err := m.confirm(); err != nil {
		return err
	}
	if err := m.setCordons(cordon, true); err != nil {
		return err
	}
	for {
		if err := m.carryOut(v, moves); err != nil {
			return err
		}
		moved := map[kafka.TopicPartition]bool{}
		for _, move := range moves {
			moved[move.Partition] = true
		}
		if v, err = m.electPreferred(0, func(p safety.Partition, _ kafka.BrokerID) bool { return moved[p.ID] }); err != nil {
			return err
		}
		if more, stuck := safety.DrainPlan(&v.Cluster, ids...); len(more)+len(stuck) == 0 {
			break
		}
		m.Env.Println("More replicas have arrived since the plan was made.")
		if moves, err = m.planDrain(v, ids); err != nil {
			return err
		}
	}
	if err := m.removeThrottle(v); err != nil {
		return err
	}
	m.resume = ""
	m.noteLosses(v, ids) // the moves have taken saved files elsewhere, and may have added losses
	for _, id := range ids {
		if b, _ := v.Broker(id); !b.Live {
			m.Env.Println(clusterview.LossesUnknown(id, "it is down"))
		}
	}
	if len(m.report.Losses) > 0 {
		answer := fmt.Sprintf("All replicas have moved, but don't remove %s yet. Repeat the command when the losses are acknowledged.", namedNodes("broker", ids))
		m.Env.Failed(answer)
		m.Env.Println(answer)
		return tool.Exit(1)
	}
	m.Env.Printf("No replicas are left on %s.\n", namedNodes("broker", ids))
	for _, id := range ids {
		if v.Votes(id) {
			m.Env.Printf("Node %d is also a controller. Ask `highwater safe stop %d` before you stop it.\n", id, id)
		}
	}
	return nil
}

// noteLosses prints and reports the losses that nothing would report without these brokers.
func (m *mover) noteLosses(v *clusterView, ids []kafka.BrokerID) {
	m.report.Losses = v.LossLinesOf(ids...)
	if len(m.report.Losses) > 0 {
		m.section(clusterview.LossTitle+":", m.report.Losses)
		m.Env.Println(clusterview.RemovalAdvice)
	}
}

func (m *mover) planDrain(v *clusterView, ids []kafka.BrokerID) ([]safety.Move, error) {
	if err := m.narrow(v); err != nil {
		return nil, err
	}
	moves, _ := safety.DrainPlan(&v.Cluster, ids...)
	verdict := safety.Drain(&v.Cluster, ids...)
	if !verdict.Has(safety.Invalid) && !verdict.Has(safety.Impossible) {
		if err := m.printPlan(v, moves); err != nil {
			return nil, err
		}
	}
	return moves, m.permit("drain "+namedNodes("broker", ids), verdict)
}

func (m *mover) undoDrain(v *clusterView, ids []kafka.BrokerID) error {
	for _, id := range ids {
		if b, _ := v.Broker(id); !b.Live {
			return fmt.Errorf("broker %d is not running; check the id, or start the broker first", id)
		}
	}
	m.report.Uncordon = ids
	m.Env.Printf("Plan: remove %s from %s.\n", cordonKey, namedNodes("broker", ids))
	if err := m.confirm(); err != nil {
		return err
	}
	if err := m.setCordons(ids, false); err != nil {
		return err
	}
	m.Env.Printf("New replicas may be placed on %s again. `highwater balance` moves some there.\n", namedNodes("broker", ids))
	return nil
}

func (m *mover) supportsCordons() (bool, error) {
	req := kmsg.NewPtrApiVersionsRequest()
	req.ClientSoftwareName, req.ClientSoftwareVersion = "highwater", kafka.Release
	r, err := m.Admin.Any("describeFeatures", req)
	if err != nil {
		return false, fmt.Errorf("read metadata.version: %w", err)
	}
	return slices.ContainsFunc(r.(*kmsg.ApiVersionsResponse).FinalizedFeatures, func(f kmsg.ApiVersionsResponseFinalizedFeature) bool {
		return f.Name == metadata.MetadataVersionFeature && f.MaxVersionLevel >= cordonVersion
	}), nil
}

func (m *mover) setCordons(ids []kafka.BrokerID, on bool) error {
	for _, id := range ids {
		change := admin.ConfigChange{Kind: kmsg.ConfigResourceTypeBroker, Name: fmt.Sprint(id), Remove: []string{cordonKey}}
		if on {
			change.Set, change.Remove = []client.Property{{Key: cordonKey, Value: "*"}}, nil
		}
		r, err := m.Admin.Broker("incrementalAlterConfigs", int32(id), m.Admin.Timeout, admin.ConfigRequest([]admin.ConfigChange{change}))
		if err == nil {
			err = admin.ConfigResult(r)
		}
		if err == nil && on {
			m.resume = "The cordon remains. Repeat the command to finish, or add --undo to remove the cordon."
		}
		if err == nil {
			err = m.awaitCordon(id, on)
		}
		if err != nil {
			return fmt.Errorf("change %s of broker %d: %w", cordonKey, id, clusterview.NeedsACL("AlterConfigs", err))
		}
	}
	return nil
}

// awaitCordon waits until the controller knows about a change, which it learns from the broker's
// next heartbeat. No API shows that directly. So we ask whether it would accept a topic there.
func (m *mover) awaitCordon(id kafka.BrokerID, on bool) error {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.ValidateOnly = true
	req.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: "highwater-drain-probe", NumPartitions: -1, ReplicationFactor: -1,
		ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{int32(id)}}}}}
	return m.poll(func(waited time.Duration) (bool, error) {
		if waited > m.Admin.Timeout {
			return false, errors.New("the change has no effect; check that the broker runs, and that its server.properties doesn't set the key")
		}
		r, err := m.Admin.Controller("createTopics", req)
		if err != nil {
			return false, err
		}
		for _, t := range r.(*kmsg.CreateTopicsResponse).Topics {
			switch t.ErrorCode {
			case kerr.InvalidReplicaAssignment.Code:
				return on, nil
			case 0, kerr.PolicyViolation.Code: // a policy only sees a valid assignment
				return !on, nil
			}
		}
		// An ACL forbids the question. Wait for two heartbeats of the default interval.
		return true, client.Sleep(m.Env.Context, 4*time.Second)
	})
}
