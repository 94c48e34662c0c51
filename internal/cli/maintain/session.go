package maintain

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/admin"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/duration"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/safety"
)

// Session offers the steps of these tools to highwater kubernetes, whose interface Cluster
// describes them. Call View first.
type Session struct {
	m    *mover
	last *clusterView
}

// Connect opens a session. throttle limits its moves in bytes per second, unless it is 0.
func Connect(e *tool.Env, props []client.Property, throttle int64) (*Session, error) {
	inner := *e
	inner.Args, inner.Defaults = []string{"--yes"}, nil
	m, err := newMover(newMaintenance(&inner), "")
	if err != nil {
		return nil, err
	}
	m.rate, m.resizes = throttle, true
	if err := m.connectWith(props); err != nil {
		if m.Links != nil {
			m.Close()
		}
		return nil, err
	}
	return &Session{m: m}, nil
}

func (s *Session) Close() { s.m.Close() }

func (s *Session) View() (_ *safety.Cluster, _ *client.QuorumState, err error) {
	if s.last, err = s.m.view(true); err != nil {
		return nil, nil, err
	}
	if s.last.Changing {
		return nil, nil, errors.New("the brokers disagree about leaders or ISRs")
	}
	return &s.last.Cluster, s.last.Quorum, nil
}

func (s *Session) LossLinesOf(ids ...kafka.BrokerID) []string { return s.last.LossLinesOf(ids...) }

func (s *Session) ID() (string, error) {
	r, err := s.m.Admin.DescribeCluster(false)
	if err != nil {
		return "", err
	}
	return r.ClusterID, nil
}

func (s *Session) Move(moves []safety.Move) error {
	if len(moves) == 0 {
		return s.m.removeThrottle(s.last)
	}
	if err := s.m.carryOut(s.last, moves); err != nil {
		return err
	}
	v, err := s.m.electPreferred(0, func(safety.Partition, kafka.BrokerID) bool { return true })
	if err != nil {
		return err
	}
	return s.m.removeThrottle(v)
}

func (s *Session) SetMinISR(topic string, n int) error {
	change := admin.ConfigChange{Kind: kmsg.ConfigResourceTypeTopic, Name: topic, Set: []client.Property{{Key: "min.insync.replicas", Value: strconv.Itoa(n)}}}
	if topic == "" {
		change.Kind = kmsg.ConfigResourceTypeBroker
	}
	return admin.AlterConfigs(s.m.Admin, []admin.ConfigChange{change})
}

func (s *Session) Cordon(ids []kafka.BrokerID, on bool) error { return s.m.setCordons(ids, on) }

func (s *Session) AddVoter(observer client.QuorumReplica, listener, host string, port uint16) error {
	req := kmsg.NewPtrAddRaftVoterRequest()
	req.TimeoutMillis = duration.WireMillis(s.m.Admin.Timeout)
	req.VoterID, req.VoterDirectoryID = observer.ReplicaID, observer.ReplicaDirectoryID
	req.Listeners = []kmsg.AddRaftVoterRequestListener{{Name: listener, Host: host, Port: port}}
	return admin.ChangeCluster(s.m.Admin, "addRaftVoter", req)
}

func (s *Session) RemoveVoter(voter client.QuorumReplica) error {
	req := kmsg.NewPtrRemoveRaftVoterRequest()
	req.VoterID, req.VoterDirectoryID = voter.ReplicaID, voter.ReplicaDirectoryID
	return admin.ChangeCluster(s.m.Admin, "removeRaftVoter", req)
}

// Controllers asks the active controller, with the same TLS and SASL settings as the brokers.
func (s *Session) Controllers() (ids []kafka.BrokerID, err error) {
	var addresses []string
	for _, e := range s.last.Quorum.Nodes[s.last.Quorum.LeaderID] {
		addresses = append(addresses, client.JoinAddress(e.Host, int32(e.Port)))
	}
	a, err := s.m.Admin.ToControllers(addresses)
	if err != nil {
		return nil, err
	}
	defer a.Close()
	r, err := a.DescribeCluster(false)
	if err != nil {
		return nil, fmt.Errorf("list the controllers: %w", err)
	}
	for _, n := range r.Brokers {
		ids = append(ids, kafka.BrokerID(n.NodeID))
	}
	return ids, nil
}

func (s *Session) UnregisterBroker(id kafka.BrokerID) error {
	req := kmsg.NewPtrUnregisterBrokerRequest()
	req.BrokerID = int32(id)
	return admin.ChangeCluster(s.m.Admin, "unregisterBroker", req)
}

func (s *Session) UnregisterController(id kafka.BrokerID) error {
	req := kmsg.NewPtrUnregisterControllerRequest()
	req.ControllerID = int32(id)
	return admin.ChangeCluster(s.m.Admin, "unregisterController", req)
}

func (s *Session) AnnounceRestart(id kafka.BrokerID) { s.m.announce(s.last, id) }

func (s *Session) GiveLeadersBack(id kafka.BrokerID) error {
	_, err := s.m.giveLeadersBack(id)
	return err
}
