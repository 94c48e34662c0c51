package liveness

// This file compares this broker's directories with those of the others. Package dirhealth judges
// each one by itself, during the ticks that a broker makes anyway.
//
// Slow only means something in comparison, and the other disks may have nothing to do: followers
// get no records from a leader that hangs. So a broker with an impaired directory describes its
// disks in pings to all other brokers. They probe their own, and send both descriptions with their
// heartbeats. That also reaches a controller which the impaired broker can't find, because its
// metadata log hangs. They also send their own description back. With it, the impaired broker
// decides whether its directory has a better peer. Only then does package controller compare the
// replicas of each partition, and only then do they pause fetching.

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/vfs/dirhealth"
)

// All these values are guesses.
const (
	// farSlower is the factor between a slow disk and one that may take over.
	farSlower = 5

	// round is the interval of probes and of descriptions. Both expire after stale.
	round = time.Second
	stale = 3 * round
	// betterPeerFor is how long the proof of a far faster disk holds. One bad probe of that disk
	// must not end all pauses of fetching.
	betterPeerFor = 10 * round
	// resignAfter lets a controller with a slow disk move its own leaders first. A resignation
	// needs several syncs on that disk, and nothing is committed meanwhile.
	resignAfter = 2 * time.Second
)

// Sample is the state of one of this broker's directories at a Tick.
type Sample struct {
	Name string
	ID   kafka.DirectoryID
	// Logs is set if it is in log.dirs, and Metadata if it has the metadata log.
	Logs, Metadata bool
	dirhealth.Counters
}

// Disk is a broker's description of one of its directories.
type Disk struct {
	ID             kafka.DirectoryID
	Logs, Metadata bool // as in Sample
	// Slow and Full hold now. Impaired is set from then until the directory has proved to be well.
	Slow, Full, Impaired bool
	// HasBetterPeer is set while an impaired directory is full, or another broker's disk is far
	// faster.
	HasBetterPeer bool
	Probed        bool          // a recent probe has succeeded
	Lag           time.Duration // of a call; a lower bound if the directory is slow
	Load          int64         // bytes per second, or 0 if that is unknown
}

// CanReplace reports whether d is healthy, and has the space or the speed that bad lacks.
func (d Disk) CanReplace(bad Disk) bool {
	return d.Probed && !d.Impaired && (bad.Full || (bad.Slow && d.Lag*farSlower <= bad.Lag))
}

// Disks describes the directories of one broker process.
type Disks struct {
	Broker kafka.BrokerID
	Epoch  kafka.BrokerEpoch
	Dirs   []Disk
}

// Of returns the directory of a replica. If the metadata doesn't name one, it is known only on a
// broker with a single log directory. If all are full, or all are slow, any of them will do.
func (b Disks) Of(id kafka.DirectoryID) (found Disk) {
	n, full, slow := 0, true, true
	for _, d := range b.Dirs {
		if d.Logs && (d.ID == id || id == kafka.DirMigrating || id == kafka.DirUnassigned) {
			found, n, full = d, n+1, full && d.Full
			slow = slow && d.Slow && d.HasBetterPeer
		}
	}
	if n > 1 && !full && !slow {
		return Disk{}
	}
	return found
}

func (b Disks) metadata() Disk {
	if i := slices.IndexFunc(b.Dirs, func(d Disk) bool { return d.Metadata }); i >= 0 {
		return b.Dirs[i]
	}
	return Disk{}
}

func (b Disks) impaired() bool {
	return slices.ContainsFunc(b.Dirs, func(d Disk) bool { return d.Impaired })
}

// description is a Disks on its way. Its broker numbers them, because they travel on many paths.
type description struct {
	Disks
	number uint32
	at     time.Time // when this node made it, or first saw it
}

// dir is one of this broker's directories.
type dir struct {
	Name           string
	ID             kafka.DirectoryID
	Logs, Metadata bool // as in Sample

	judge    dirhealth.Judge
	state    dirhealth.State // of the judge
	recovery dirhealth.Recovery

	metadata  metadataStall
	clientLag time.Duration // of its own reads, service.clientLag or Machine.metadataLag
	// slow is also set if the broker is stuck, or if its metadata log hangs in another directory.
	slow      bool
	slowSince time.Time
	// An impaired directory is excused while it is only busy. It is blamed once it was not.
	excused, blamed bool

	worst           Disk      // the last description in which it was slow or full
	betterPeerUntil time.Time // see Disk.HasBetterPeer

	probing         bool
	began, answered time.Time        // the start of the last probe, and the last success
	took            [2]time.Duration // for a call, in the last two probes
}

// disks is the part of a Machine that knows about directories.
type disks struct {
	dirs []*dir
	own  description // has no directories while all disks of the cluster are well
	// relayed is set if another broker's description has changed since the last heartbeat.
	relayed    bool
	compared   []Disks // what the controller has
	comparedAt time.Time
	resigned   time.Time
	bypasses   []bypass
}

// Impaired reports whether a directory of this broker is slow or full, or has yet to prove that it
// is well again. One that is only busy is not impaired.
func (m *Machine) Impaired(name string) bool {
	d := m.dir(name)
	return d != nil && d.blamed
}

// Busy reports whether a directory of this broker keeps writes waiting because of its load.
func (m *Machine) Busy(name string) bool {
	d := m.dir(name)
	return d != nil && d.excused && d.stillSlow()
}

// HasBetterPeer reports whether the replicas in a directory of this broker may pause fetching. See
// Disk.HasBetterPeer.
func (m *Machine) HasBetterPeer(name string) bool {
	d := m.dir(name)
	return d != nil && !d.betterPeerUntil.IsZero()
}

func (m *Machine) dir(name string) *dir {
	if i := slices.IndexFunc(m.dirs, func(d *dir) bool { return d.Name == name }); i >= 0 {
		return m.dirs[i]
	}
	return nil
}

// Probed takes the result of a probe that Ready has asked for.
func (m *Machine) Probed(now time.Time, name string, ok bool) {
	d := m.dir(name)
	if d == nil || !d.probing {
		return
	}
	took := now.Sub(d.began) / 2 // a write and a sync
	d.probing, d.answered, d.took = false, time.Time{}, [2]time.Duration{took, d.took[0]}
	if ok {
		d.answered = now
	}
	d.recovery.Probed(ok, took)
	m.at(now)
}

// look passes a sample to the directory's judge.
func (m *Machine) look(now time.Time, d *dir, s Sample) {
	d.Logs, d.Metadata = s.Logs, s.Metadata
	if !s.Logs {
		s.ColdReads, s.Calls = dirhealth.Count{}, dirhealth.Count{} // no client waits for these
	}
	d.judge.Look(now, s.Counters)
	d.state = d.judge.State()
	if at, needed := d.judge.Deadline(); needed {
		m.at(at)
	}
	if s.Logs {
		d.clientLag = max(m.clientLag(), lagOf(d.state.Reads.HangsFor), m.metadataLag(d))
	}
}

// lag returns the time that a call of clients takes, or 0 if it is short.
func (d *dir) lag() time.Duration { return max(d.state.WriteTakes, d.clientLag) }

// stillSlow reports whether the directory is slow, or was and fails its probes. A bypassed one has
// too few calls of clients to show it.
func (d *dir) stillSlow() bool {
	failsProbes := d.recovery.Impaired() && d.worst.Slow && d.took[0] >= dirhealth.SlowProbe
	return d.slow || failsProbes
}

// judgeDir decides whether a directory is impaired.
func (m *Machine) judgeDir(now time.Time, d *dir) {
	brokerStuck := d.Logs && m.stuck
	slow := d.state.Slow() || brokerStuck || m.metadataLag(d) > 0
	if slow && !d.stillSlow() {
		d.slowSince = now
	}
	d.slow = slow
	if recovered := d.recovery.Update(now, slow || d.state.Full); recovered {
		d.betterPeerUntil = time.Time{}
		d.excused, d.blamed = false, false
		m.say(DiskRecovered, "dir", d.Name, "goodProbes", d.recovery.GoodProbes())
		m.ready.ReviewPauses = true
	}
}

// compareDir decides whether an impaired directory has a better peer. While it proves itself, it
// counts as bad as it was, because its replicas may pause fetching and then make no calls.
func (m *Machine) compareDir(now time.Time, d *dir) {
	if d.slow || d.state.Full {
		d.worst = d.describe(now)
		d.worst.Slow = d.slow
		m.blameOrExcuse(d)
	}
	if d.excused {
		return
	}
	relieved := func(l *link) bool {
		return slices.ContainsFunc(l.disks.Dirs, func(o Disk) bool { return o.Logs && o.CanReplace(d.worst) })
	}
	if d.state.Full || slices.ContainsFunc(m.links, relieved) {
		d.betterPeerUntil = now.Add(betterPeerFor)
	} else if !now.Before(d.betterPeerUntil) {
		d.betterPeerUntil = time.Time{}
	}
}

// blameOrExcuse gives the verdict on a directory that is slow or full now. One that has a better
// peer stays blamed, because its bypass changes the loads.
func (m *Machine) blameOrExcuse(d *dir) {
	reason := ""
	if !d.state.Full && d.betterPeerUntil.IsZero() {
		reason = m.whyBusy(d)
	}
	if reason != "" {
		if !d.excused && !d.blamed {
			m.say(DiskBusy, "dir", d.Name, "callTakes", d.worst.Lag, "bytesPerSecond", d.worst.Load, "reason", reason)
		}
		d.excused = true
		return
	}
	switch {
	case d.blamed:
	case d.state.Full:
		m.say(DiskFull, "dir", d.Name)
	case !m.stuck: // that has its own verdict
		m.say(DiskSlow, "dir", d.Name, "callTakes", d.worst.Lag, "waitingCalls", d.state.WriteCount.Waiting,
			"bytesPerSecond", d.worst.Load, "readsHangFor", lagOf(d.state.Reads.HangsFor).Round(time.Second),
			"metadataHangsElsewhereFor", m.metadataLag(d).Round(time.Second))
	}
	d.excused, d.blamed = false, true
}

// describe returns what other nodes learn about a directory.
func (d *dir) describe(now time.Time) Disk {
	out := Disk{
		ID: d.ID, Logs: d.Logs, Metadata: d.Metadata,
		Slow: d.slow && !d.excused, Full: d.state.Full, Impaired: d.recovery.Impaired(),
		HasBetterPeer: !d.betterPeerUntil.IsZero(), Probed: now.Sub(d.answered) < stale, Lag: d.lag(), Load: d.state.Load,
	}
	if !out.Impaired { // a slow disk is judged only by what clients wait for
		out.Lag = max(out.Lag, d.took[0], d.took[1])
		if now.Sub(d.state.LastStall) < stale { // a probe is much less work than the calls of a busy disk
			out.Lag = max(out.Lag, dirhealth.Step)
		}
		if d.probing && now.Sub(d.began) > step {
			out.Probed = false
		}
	}
	out.Lag = out.Lag.Round(time.Millisecond)
	return out
}

// judgeDisks looks at this broker's directories. While any broker has an impaired one, it probes
// and describes them.
func (m *Machine) judgeDisks(now time.Time, samples []Sample) {
	// Without another broker that probes, nothing could move.
	if len(m.own.Dirs) == 0 && (m.self.Fenced || !slices.ContainsFunc(m.links, (*link).probes)) {
		return
	}
	m.dirs = slices.DeleteFunc(m.dirs, func(d *dir) bool {
		return !slices.ContainsFunc(samples, func(s Sample) bool { return s.Name == d.Name && s.ID == d.ID })
	})
	m.trackBypasses(now)
	asked := slices.ContainsFunc(m.links, func(l *link) bool { return l.disks.impaired() })
	for _, s := range samples {
		d := m.dir(s.Name)
		if d == nil {
			d = &dir{Name: s.Name, ID: s.ID}
			m.dirs = append(m.dirs, d)
		}
		m.look(now, d, s)
		m.judgeDir(now, d)
		if d.recovery.Impaired() {
			asked = true
			m.compareDir(now, d)
		}
		if s.Metadata {
			d.judgeMetadata()
		}
	}
	var all []Disk
	for _, d := range m.dirs {
		if !asked {
			d.took = [2]time.Duration{}
			continue
		}
		if !d.probing && !d.state.Full && m.passed(now, d.began.Add(round)) {
			d.probing, d.began = true, now
			m.ready.Probe = append(m.ready.Probe, d.Name)
		}
		all = append(all, d.describe(now))
	}
	changed := !slices.EqualFunc(all, m.own.Dirs, sameVerdict)
	if changed || (asked && m.passed(now, m.own.at.Add(round))) {
		m.own = description{Disks{m.self.ID, m.self.Epoch, all}, m.own.number + 1, now}
		m.ready.ReviewPauses = m.ready.ReviewPauses || m.own.impaired()
		m.relayed = true
		m.at(now.Add(round))
	}
	if m.relayed {
		m.relayed, m.ready.Disks = false, m.own.appendTo(nil)
		for _, l := range m.links {
			if l.disks.impaired() {
				m.ready.Disks = l.disks.appendTo(m.ready.Disks)
			}
		}
	}
}

// sameVerdict reports whether two descriptions differ at most in their measurements.
func sameVerdict(a, b Disk) bool {
	a.Lag, a.Load = b.Lag, b.Load
	return a == b
}

// probes reports whether a node answers a description with its own.
func (l *link) probes() bool { return l.Silence > 0 && !l.Fenced }

// untold reports whether a ping must bring a broker this one's description.
func (m *Machine) untold(l *link) bool {
	return l.described != m.own.number && l.probes() && (m.own.impaired() || l.disks.impaired())
}

// Ping returns the request for one of the brokers in Ready.Ping.
func (m *Machine) Ping() kmsg.Request {
	req := NewPing(m.self.ID, m.self.Epoch)
	if m.own.Dirs != nil {
		req.Rack = string(m.own.appendTo([]byte(extension.DisksRackPrefix)))
	}
	return req
}

// learn takes the descriptions in a ping or a heartbeat.
func (m *Machine) learn(now time.Time, encoded string) {
	for _, d := range decodeDescriptions(encoded) {
		if l := m.link(d.Broker); l != nil && l.Epoch == d.Epoch && d.number > l.disks.number {
			m.relayed = m.relayed || d.impaired() || l.disks.impaired()
			d.at = now
			l.disks = d
			m.at(now)
		}
	}
}

// expireDisks forgets the descriptions that their brokers haven't renewed.
func (m *Machine) expireDisks(now time.Time) {
	for _, l := range m.links {
		if l.disks.Dirs != nil && m.passed(now, l.disks.at.Add(stale)) {
			l.disks.Dirs = nil
		}
	}
}

// compareDisks reports whether the active controller needs a new list of all descriptions. It gets
// at most one in a step, because it then looks at every partition.
func (m *Machine) compareDisks(now time.Time) (changed bool) {
	var all []Disks
	if m.active && m.own.Dirs != nil {
		all = append(all, m.own.Disks)
	}
	for _, l := range m.links {
		if l.governed && l.disks.Dirs != nil {
			all = append(all, l.disks.Disks)
		}
	}
	same := slices.EqualFunc(all, m.compared, func(a, b Disks) bool {
		return a.Broker == b.Broker && a.Epoch == b.Epoch && slices.Equal(a.Dirs, b.Dirs)
	})
	if same || !m.passed(now, m.comparedAt.Add(step)) {
		return false
	}
	m.compared, m.comparedAt = all, now
	return true
}

// judgeOffice makes the active controller resign if its metadata log is slow, and a majority of the
// voters can do without it. Every commit waits for the disk of the quorum's leader.
func (m *Machine) judgeOffice(now time.Time) {
	i := slices.IndexFunc(m.dirs, func(d *dir) bool { return d.Metadata && d.stillSlow() && !d.excused })
	if !m.active || m.stuck || i < 0 || !m.passed(now, m.dirs[i].slowSince.Add(resignAfter)) || now.Sub(m.resigned) < stale {
		return
	}
	own := m.dirs[i].worst
	own.Full = false // the metadata log goes on in the reserve
	var faster []kafka.BrokerID
	for _, id := range m.voters {
		if l := m.link(id); l != nil && l.disks.metadata().CanReplace(own) {
			faster = append(faster, id)
		}
	}
	if len(faster) > len(m.voters)/2 {
		m.resigned, m.ready.Resign = now, true
		m.say(ControllerSlow, "dir", m.dirs[i].Name, "callTakes", own.Lag, "fasterVoters", faster)
	}
}
