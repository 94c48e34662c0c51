package pairsim

import (
	"fmt"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/cluster/controller"
	"github.com/highwater/highwater/internal/cluster/standby"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/sim/diskfault"
)

// createOnFullDisks gives the standby new replicas while no metadata changes.
func (m *model) createOnFullDisks() {
	a, b := m.roles()
	m.quiet = true
	for _, p := range b.brokers {
		diskfault.Fill(p.disk, diskfault.Reserve)
		p.set.Dirs()[0].Space().SetFull(true)
	}
	a.create("late", 1)
	m.putValue(a, "late", 0)
	m.sleep(10 * time.Second)
	require(b.image.Topic("late") != nil && b.leader("late", 0) == nil, "the full disks have refused nothing")
	for _, p := range b.brokers {
		p.disk.SetCapacity(0)
		p.set.Dirs()[0].Space().SetFull(false)
		p.set.SpaceFreed(m.now)
	}
	m.await("equal clusters", m.difference)
}

// returnWithoutTopic lets the source return from an outage with recovered metadata.
func (m *model) returnWithoutTopic() {
	a, b := m.roles()
	m.quiet, m.cut = true, true
	problems := func() string {
		m.sleep(5 * time.Second)
		return fmt.Sprint(b.brokers[0].answer(standby.Query{Kind: standby.AskStatus}).Status.Problems)
	}
	for _, p := range b.brokers { // the fetches fail before Watch notices the outage
		for _, source := range p.agent.Sources() {
			p.spawn(p, func() { p.agent.NewCopier(source.ID, p.fetch).Step() })
		}
	}
	require(strings.Contains(problems(), table+"-0"), "the outage went unnoticed")
	hold := &schema.ConfigRecord{ResourceType: int8(standby.ClusterDefaults.Type), Name: "highwater.recovery.hold.deletions", Value: new("true")}
	a.write(controller.Record{Message: hold}, controller.Record{Message: &schema.RemoveTopicRecord{TopicID: a.image.Topic(table).ID}})
	m.sleep(time.Second)
	m.cut = false
	got := problems()
	require(strings.Contains(got, "lacks these topics") && !strings.Contains(got, "leader"), "wrong problems: %s", got)
}
