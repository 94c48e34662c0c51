package candidacy

import (
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
)

func TestProbation(t *testing.T) {
	type state struct {
		leader   kafka.BrokerID
		isr, elr ids
	}
	// The replica must pass in the last state, and in no earlier one.
	f := func(name string, empty bool, states ...state) {
		t.Run(name, func(t *testing.T) {
			r := newReplica(t)
			r.BeginProbation(key, empty)
			last := states[len(states)-1]
			for _, s := range states[:len(states)-1] {
				r.sees(kafka.DirLost, s.leader, s.isr, s.elr).does("")
				if !r.OnProbation(key) || !r.Doubts(key) {
					t.Errorf("%+v has ended the probation", s)
				}
			}
			r.sees(kafka.DirLost, last.leader, last.isr, last.elr).does("stored")
			if r.OnProbation(key) || r.Doubts(key) {
				t.Error("the probation goes on")
			}
			r.sees(home, 2, ids{1, 2}, nil).does("move")
			r.isOrdinary()
		})
	}
	f("not eligible", false, state{2, ids{2}, nil})
	f("last of the ISR", false, state{nobody, ids{1}, nil})
	f("leaves the ELR", false, state{nobody, nil, ids{1}}, state{nobody, nil, nil})
	f("catches up", false, state{2, ids{2}, ids{1}}, state{2, ids{1, 2}, nil})
	f("empty", true, state{nobody, ids{1}, nil}, state{nobody, ids{1}, nil}, state{2, ids{2}, nil}, state{2, ids{1, 2}, nil})
	f("empty, and joins the ISR unseen", true, state{2, ids{2}, ids{1}}, state{nobody, nil, ids{1}}, state{nobody, ids{1}, nil})
	f("empty, and joins the ELR unseen", true, state{2, ids{2}, nil}, state{nobody, nil, ids{1}})
}

func TestOnlyReplicaPassesProbation(t *testing.T) {
	r := newReplica(t)
	r.BeginProbation(key, false)
	r.sees(kafka.DirLost, nobody, nil, ids{1}).facts.Partition.Replicas = ids{1}
	r.does("stored")
}

func TestProbationBesideLack(t *testing.T) {
	r := newLacking(t)
	r.BeginProbation(key, false)
	r.sees(kafka.DirLost, nobody, nil, ids{1}).does("barred")
	r.log.Incomplete = false
	r.sees(barred, 2, ids{2}, ids{1}).does("") // the repair doesn't end the probation

	r.BeginLack(key, 9)
	r.ForgetLack(key)
	if !r.OnProbation(key) {
		t.Error("another log has ended the probation")
	}
	r.BeginLack(key, 9)
	r.EndProbation(key)
	if r.OnProbation(key) || !r.Lacks(key) {
		t.Error("EndProbation must end the probation, and only that")
	}
	r.Forget(key)
	r.isOrdinary()
}

func TestHasUnprovenELR(t *testing.T) {
	d := metadatatest.NewDelta(t)
	p := metadatatest.Partition(1, 0, 1, 2)
	p.ISR, p.EligibleLeaderReplicas, p.Leader = []int32{2}, []int32{1}, 2
	metadatatest.Replay(t, d, metadatatest.Topic(1, "a"), p)
	image, _ := d.Apply()
	var l Ledger
	l.BeginLack(key, 9)
	l.BeginProbation(kafka.TopicIDPartition{TopicID: metadatatest.TopicID(2)}, true) // deleted
	if l.HasUnprovenELR(image, 1) {
		t.Error("a replica counts without a probation")
	}
	l.BeginProbation(key, false)
	if !l.HasUnprovenELR(image, 1) || l.HasUnprovenELR(image, 2) {
		t.Error("only the member of the ELR must count")
	}
}
