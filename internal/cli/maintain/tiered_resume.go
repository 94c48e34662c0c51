package maintain

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension/tieredmsg"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/tiered/tieredplan"
)

// resumeTimeout is how long one partition may take. The value is a guess.
const resumeTimeout = 2 * time.Minute

// resumer is highwater tiered resume.
type resumer struct {
	*tieredTool
	choice tieredplan.Choice
	chosen bool // otherwise the command only shows its plan
}

func newResumer(t *tieredTool, offsets, epoch *tool.Option) (*resumer, error) {
	n, err := t.number(epoch)
	if err != nil {
		return nil, errors.New("--leader-epoch takes one number from the plan")
	}
	text, err := t.Get(offsets)
	c := tieredplan.Choice{None: text == "none", Range: text != "" && text != "all" && text != "none", Epoch: kafka.LeaderEpoch(n)}
	if err == nil && c.Range {
		c.First, c.Last, err = t.parseOffsets(offsets)
	}
	if err != nil {
		return nil, errors.New("--offsets takes all, none, or the first and the last offset, such as 1300-1999")
	}
	if t.Index < 0 && (c.Range || c.Epoch >= 0) {
		return nil, errors.New("a range of offsets and --leader-epoch need --topic and --partition")
	}
	return &resumer{t, c, text != ""}, nil
}

func (r *resumer) run() error {
	plan, err := r.Resume(r.choice)
	if err != nil {
		return err
	}
	orphans := r.reportOrphans()
	if err := r.showPlan(plan); err != nil {
		return err
	}
	var failures []error
	for _, s := range plan.Steps {
		if err := r.carryOut(s); err != nil {
			failures = append(failures, fmt.Errorf("%v: %w", s.Name(), err))
		} else {
			r.moveLaterGroups(s.Groups)
		}
	}
	if failures != nil {
		r.resume = "The command can be repeated."
		return errors.Join(failures...)
	}
	if plan.Obstacles != nil || r.unchecked != nil || orphans {
		return tool.Exit(1)
	}
	return nil
}

func (r *resumer) showPlan(plan *tieredplan.Resumption) error {
	for _, s := range plan.Steps {
		r.Env.Printf("Plan for %v:\n", s.Name())
		r.printList(slices.Concat(s.Notes, s.Groups.Notes))
	}
	r.section("These partitions can't go on yet:", plan.Obstacles)
	r.section(uncheckedGroups, r.unchecked)
	switch {
	case plan.Steps == nil && plan.Obstacles == nil:
		r.Env.Println("No tiered partition is left to resume. If one has gone on without its uploads, highwater tiered diverged saves them.")
	case plan.Steps != nil && !r.chosen:
		r.Env.Println("The bucket doesn't show whether records were deleted or truncated on purpose after the last upload.")
		r.Env.Println("Nothing was changed. Choose the records with --offsets all, --offsets none, or --offsets FIRST-LAST.")
		return tool.Exit(1)
	case plan.Steps != nil:
		return r.confirm()
	}
	return nil
}

// carryOut returns when the partition's leader has the uploaded records. If an empty replica wins
// the election, that one gets the order next.
func (r *resumer) carryOut(s tieredplan.Step) error {
	if err := r.moveGroups(s.Groups); err != nil {
		return err
	}
	var election error
	return r.poll(func(waited time.Duration) (bool, error) {
		if waited > resumeTimeout {
			return false, errors.Join(fmt.Errorf("broker %d has not become its leader in time; run highwater doctor", s.Broker), election)
		}
		all, err := r.Admin.DescribeTopic(s.Topic)
		i := slices.IndexFunc(all, func(p kmsg.MetadataResponseTopicPartition) bool { return p.Partition == s.Index })
		if err != nil || i < 0 {
			return false, err
		}
		s.State = all[i]
		leads := s.State.Leader >= 0
		if leads {
			s.Broker = s.State.Leader
		}
		switch a, err := r.ask(s.Broker, s.Partition, &s.At); {
		case err != nil:
			return false, fmt.Errorf("broker %d: %w", s.Broker, err)
		case a.Done && leads:
			r.Env.Printf("%v: broker %d leads, and goes on at offset %d.\n", s.Name(), s.Broker, s.At.Last+1)
			return true, nil
		case a.Done && !slices.Contains(s.State.OfflineReplicas, s.Broker):
			election = r.elect(s.Partition)
		}
		return false, nil
	})
}

// elect holds an unclean election. The next metadata shows its result.
func (r *resumer) elect(p *tieredplan.Partition) error {
	const unclean = 1
	req := kmsg.NewPtrElectLeadersRequest()
	req.ElectionType, req.Topics = unclean, []kmsg.ElectLeadersRequestTopic{{Topic: p.Topic, Partitions: []int32{p.Index}}}
	resp, err := r.Admin.Controller("electLeaders", req)
	if err != nil {
		return err
	}
	result := resp.(*kmsg.ElectLeadersResponse)
	if len(result.Topics) == 1 && len(result.Topics[0].Partitions) == 1 {
		return kerr.ForCode(result.Topics[0].Partitions[0].ErrorCode)
	}
	return kerr.ForCode(result.ErrorCode)
}

// ask asks a broker about its replica. With a point, the replica is to go on after that.
func (t *tieredTool) ask(broker int32, p *tieredplan.Partition, after *tieredmsg.ResumePoint) (a tieredmsg.Resumption, _ error) {
	if !t.running[broker] && broker != p.State.Leader {
		return a, errors.New("it isn't running")
	}
	q := tieredmsg.Resume{TopicID: p.TopicID, Partition: p.Index, LeaderEpoch: kafka.LeaderEpoch(p.State.LeaderEpoch), After: after}
	return calls.ResumeTiered.Answer(t.Admin.Broker("alterReplicaLogDirs", broker, t.Admin.Timeout, calls.ResumeTiered.Request(q)))
}
