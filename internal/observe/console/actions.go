package console

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
	"github.com/highwater/highwater/internal/maintenance/safety"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/security/audit"
)

// step is a question or a change. Each action uses some of the fields.
type step struct {
	Action     string
	Node       kafka.BrokerID
	Topic      string
	Partition  int32 // negative for all, or for that of a record's key
	Partitions int32
	Factor     int16
	Replicas   []kafka.BrokerID
	MinISR     int
	Key        *string
	Value      string
	NullValue  bool
	Headers    []struct{ Key, Value string }
	Lab        string // the lab's action
	Force      bool   // go on although it is not safe
	// Permission only asks whether the ACLs allow the action.
	Permission bool

	Group   string
	To      string // the kind of a reset's target
	Number  int64  // its time, offset or distance
	Offsets []resetRow

	Setting string
	Old     string // the value that its plan has shown
	Default bool   // remove the topic's own value
}

// action has the question of highwater safe for a step, what carries the step out, or both.
type action struct {
	judge func(*safety.Cluster, *step) safety.Verdict
	// do returns the sentence that confirms the change.
	do func(*connection, *step) (string, error)
	// plan says what a step does, if highwater safe has no question for it.
	plan func(*connection, *step) (any, error)
	// local means that a standby takes the change too, because it doesn't copy what is changed.
	local bool
}

var actions = map[string]action{
	"stop":  {judge: func(c *safety.Cluster, s *step) safety.Verdict { return safety.Stop(c, s.Node) }},
	"drain": {judge: func(c *safety.Cluster, s *step) safety.Verdict { return safety.Drain(c, s.Node) }},
	"reassign": {judge: func(c *safety.Cluster, s *step) safety.Verdict {
		return safety.Reassign(c, []safety.Move{{Partition: s.partition(), Replicas: s.Replicas}})
	}, do: reassign, local: true},
	"cancel-move":   {judge: func(c *safety.Cluster, s *step) safety.Verdict { return safety.CancelMove(c, s.partition()) }, do: cancelMove, local: true},
	"min-isr":       {judge: func(c *safety.Cluster, s *step) safety.Verdict { return safety.SetMinISR(c, s.MinISR, s.Topic) }, do: setMinISR},
	"create-topic":  {do: createTopic},
	"delete-topic":  {do: deleteTopic},
	"produce":       {do: produce},
	"reset-offsets": {plan: planReset, do: resetOffsets},
	"set-setting":   {plan: planSetting, do: setSetting},
}

// refusalOf says why a cluster takes only local changes, or returns "". Its controller would refuse
// the others with an error that a client repeats until its timeout.
func refusalOf(role pair.Role) string {
	switch {
	case role.Serves():
		return ""
	case role == pair.Restoring:
		return "This cluster takes no changes until its restore is finished."
	case role == pair.Standby:
		return "This cluster is not the primary. Make the change on the primary, and this standby copies it."
	}
	return "This cluster is not the primary. See highwater standby status."
}

func (s *step) partition() kafka.TopicPartition {
	return kafka.TopicPartition{Topic: s.Topic, Partition: s.Partition}
}

// act answers whether a step is safe, or carries it out. It judges the step again before a change,
// because the cluster may have changed since the page has asked.
func (c *Console) act(ctx context.Context, v *visitor, body []byte, change bool) (any, error) {
	select {
	case c.calls <- struct{}{}:
		defer func() { <-c.calls }()
	default:
		return nil, refuse(http.StatusTooManyRequests, "too many requests at once; try again")
	}
	s := new(step)
	if err := decode(body, s); err != nil {
		return nil, err
	}
	a := actions[s.Action]
	needsWrite := change || a.plan != nil
	switch {
	case needsWrite && !c.opts.Write:
		return nil, refuse(http.StatusForbidden, "this console only reads; an administrator can set highwater.console.access=write")
	case needsWrite && v.limited != "":
		return nil, v.needToken()
	case change && s.Action == "lab" && c.opts.Lab != nil:
		return struct{}{}, c.opts.Lab.Do(ctx, s.Lab, int(s.Node))
	case (change && a.do == nil) || (!change && a.judge == nil && a.plan == nil && !s.Permission):
		return nil, refuse(http.StatusBadRequest, "unknown action %.40q", s.Action)
	case a.do != nil && !a.local && !v.target.role.Serves():
		return nil, refuse(http.StatusConflict, "%s", refusalOf(v.target.role))
	}
	k, err := v.connect(ctx)
	if err != nil {
		return nil, err
	}
	defer k.Close()
	if s.Permission {
		return denialOf(k, s)
	}
	if a.plan != nil || (a.judge != nil && !(change && s.Force)) {
		leave, err := k.enterWhole()
		if err != nil {
			return nil, err
		}
		defer leave()
	}
	if !change && a.plan != nil {
		return a.plan(k, s)
	}
	if a.judge != nil && !(change && s.Force) {
		now, err := clusterview.Reader{Links: k.Links}.AwaitComplete(s.Action == "stop", func(error) {})
		if err != nil {
			return nil, fmt.Errorf("the state of the cluster is unknown: %w", err)
		}
		verdict := a.judge(&now.Cluster, s)
		if !change {
			return verdict, nil
		} else if !verdict.Safe {
			return nil, refuse(http.StatusConflict, "it is not safe: %s", verdict.Reasons[0].Text)
		}
	}
	done, err := a.do(k, s)
	c.whole.forget(v.session)
	c.opts.Log.Info("change from the console", "action", s.Action, "topic", audit.Quoted(s.Topic), "user", audit.Quoted(v.name), "address", v.address,
		"forced", s.Force, "done", err == nil, "group", audit.Quoted(s.Group), "key", audit.Quoted(s.Setting))
	return done, err
}

func createTopic(k *connection, s *step) (string, error) {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.TimeoutMillis = k.Admin.RequestTimeoutMillis()
	req.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: s.Topic, NumPartitions: cmp.Or(s.Partitions, -1), ReplicationFactor: cmp.Or(s.Factor, -1)}}
	err := k.change(func() error {
		r, err := k.Admin.Controller("createTopics", req)
		if err != nil {
			return err
		}
		for _, t := range r.(*kmsg.CreateTopicsResponse).Topics {
			err = cmp.Or(err, codeError(t.ErrorCode, t.ErrorMessage))
		}
		return err
	})
	if client.Denied(err) {
		return "", refuse(http.StatusForbidden, "your ACLs don't allow this. It needs Create on the topic, or on the cluster")
	}
	return fmt.Sprintf("Created the topic %s.", s.Topic), err
}

func deleteTopic(k *connection, s *step) (string, error) {
	return fmt.Sprintf("Deleted the topic %s.", s.Topic), k.change(func() error { return k.Admin.DeleteTopics([]string{s.Topic}) })
}

func setMinISR(k *connection, s *step) (string, error) {
	setting := step{Topic: s.Topic, Setting: minISRKey, Value: strconv.Itoa(s.MinISR)}
	return changeSetting(k, &setting)
}

func reassign(k *connection, s *step) (string, error) {
	target := append([]int32{}, clusterview.ConvertIDs[int32](s.Replicas)...) // nil would cancel a move
	return fmt.Sprintf("Began to move %s to the brokers %v.", s.partition(), target), k.change(func() error { return setTarget(k, s, target) })
}

func cancelMove(k *connection, s *step) (string, error) {
	return fmt.Sprintf("Cancelled the move of %s.", s.partition()), k.change(func() error { return setTarget(k, s, nil) })
}

func setTarget(k *connection, s *step, replicas []int32) error {
	req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	req.TimeoutMillis = k.Admin.RequestTimeoutMillis()
	req.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{Topic: s.Topic,
		Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Partition: s.Partition, Replicas: replicas}}}}
	r, err := k.Admin.Controller("alterPartitionReassignments", req)
	if err != nil {
		return err
	}
	resp := r.(*kmsg.AlterPartitionAssignmentsResponse)
	err = codeError(resp.ErrorCode, resp.ErrorMessage)
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			err = cmp.Or(err, codeError(p.ErrorCode, p.ErrorMessage))
		}
	}
	return err
}
