package liveness

// This file finds log directories that are slow or full.
//
// The obvious way is to time each call. But a call that hangs never reports its time, and a paused
// process makes every call look long. So a broker only counts the calls that clients wait for, and
// looks at the counters during the ticks that it makes anyway. While a call is under way, it looks
// at every step. Only a call that two looks in a row have found is evidence: short calls of a
// regular writer can meet every look. A look that comes late is no evidence either, because then
// the process didn't run.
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
)

// All these values are guesses.
const (
	// slowCall is the time of a call from which a probe is bad.
	slowCall = 50 * time.Millisecond
	// A stalled step adds stall to a directory's score, and any other takes 1 away. It is slow from
	// slowScore until it falls below easedScore. So a disk that hangs is slow after ten steps.
	stall, slowScore, easedScore = 3, 30, 26
	// linger is how long the looks go on after one has found a call under way. The next ones may
	// fall between two slow calls.
	linger = 4 * step
	// lateLook is how late a look at the counters may be.
	lateLook = step / 2
	// farSlower is the factor between a slow disk and one that may take over.
	farSlower = 5

	// round is the interval of probes and of descriptions. Both expire after stale.
	round = time.Second
	stale = 3 * round
	// An impaired directory is well after firstProof good probes. A bad one takes back setback of
	// them. Each relapse within the time relapse doubles the number, up to longestProof.
	firstProof, longestProof, setback = 10, 40, 3
	relapse                           = 10 * time.Minute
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
	Full           bool
	Waiting, Ended uint64 // the calls that clients wait for
	Bytes          uint64 // that its device has read and written, or 0 if that is unknown
	Written        uint64 // the part of Bytes that was written
	// ColdReads counts the reads that may go to the disk, and Calls all calls that change nothing.
	// They are separate, because reads from the page cache go on while the disk hangs.
	ColdReads, Calls Requests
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
	return d.Probed && !d.Impaired && (bad.Full || bad.Slow && d.Lag*farSlower <= bad.Lag)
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

// dir is the evidence about one of this broker's directories.
type dir struct {
	Sample // the last one that was looked at
	looked time.Time
	busy   time.Time // the last look that found a call under way
	stuck  time.Time // the last look that found a call of the look before
	score  int
	// waited and calls are the recent sums of proven waiting time and of ended calls. hung is the
	// time for which calls have waited, and none has ended.
	waited, hung time.Duration
	calls        float64

	load, written loadMeter
	reads         dirReads
	metadata      metadataStall
	clientLag     time.Duration // of its own reads, service.clientLag or Machine.metadataLag
	// An impaired directory is excused while it is only busy. It is blamed once it was not.
	excused, blamed bool

	slow, impaired bool
	slowSince      time.Time
	recovered      time.Time
	proof, needed  int // good probes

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
	if ok && took < slowCall {
		d.proof++
	} else {
		d.proof = max(d.proof-setback, 0)
	}
	m.at(now)
}

// look takes a sample, unless the last one is too young.
func (m *Machine) look(now time.Time, d *dir, s Sample) {
	following := d.following()
	if following && !m.passed(now, d.looked.Add(step)) {
		return
	}
	elapsed, ended := now.Sub(d.looked), s.Ended-d.Ended
	punctual := following && elapsed <= step+lateLook
	// At least this many calls were under way at both looks.
	spanning := min(d.Waiting-min(ended, d.Waiting), s.Waiting)
	waited := time.Duration(spanning) * elapsed
	// The step in which such a call ends is stalled too, unless a new call fits into it.
	ends := d.stuck.Equal(d.looked) && ended <= d.Waiting
	d.load.add(now, s.Bytes)
	d.written.add(now, s.Written)
	if punctual && spanning > 0 {
		d.stuck = now
		if d.score == 0 {
			d.load.restart() // only the load during a stall can explain it
			d.written.restart()
		}
	}
	if punctual && (spanning > 0 || ends) {
		d.score = min(d.score+stall, slowScore)
	} else {
		d.score = max(d.score-1, 0)
	}
	switch {
	case d.score == 0:
		d.waited, d.calls, d.hung = 0, 0, 0
	case punctual:
		d.waited, d.calls, d.hung = d.waited*9/10+waited, d.calls*0.9+float64(ended), d.hung+elapsed
	}
	if ended > 0 || s.Waiting == 0 {
		d.hung = 0
	}
	if s.Waiting > 0 {
		d.busy = now
	}
	d.Sample, d.looked = s, now
	if d.following() {
		m.at(now.Add(step))
	}
}

// following reports whether the next look is due after a step.
func (d *dir) following() bool {
	return d.score > 0 || !d.busy.IsZero() && d.looked.Sub(d.busy) < linger
}

// lag returns the time that a call of clients takes, or 0 if it is short.
func (d *dir) lag() time.Duration {
	return max(d.hung, d.clientLag, time.Duration(float64(d.waited)/max(d.calls+float64(d.Waiting), 1)))
}

// stillSlow reports whether the directory is slow, or was and fails its probes. A bypassed one has
// too few calls of clients to show it.
func (d *dir) stillSlow() bool {
	return d.slow || d.impaired && d.worst.Slow && d.took[0] >= slowCall
}

// judgeDir decides whether a directory is impaired.
func (m *Machine) judgeDir(now time.Time, d *dir) {
	heldUp := d.clientLag >= stuckAfter || m.metadataLag(d) > 0
	slow := d.score >= slowScore || d.slow && d.score >= easedScore || heldUp
	if slow && !d.stillSlow() {
		d.slowSince = now
	}
	d.slow = slow
	switch {
	case slow || d.Full:
		d.proof = 0
		if d.impaired {
			return
		}
		d.impaired = true
		if now.Sub(d.recovered) > relapse {
			d.needed = 0
		}
		d.needed = min(max(2*d.needed, firstProof), longestProof)
	case d.impaired && d.proof >= d.needed:
		d.impaired, d.recovered, d.betterPeerUntil = false, now, time.Time{}
		d.excused, d.blamed = false, false
		m.say(DiskRecovered, "dir", d.Name, "goodProbes", d.proof)
		m.ready.ReviewPauses = true
	}
}

// compareDir decides whether an impaired directory has a better peer. While it proves itself, it
// counts as bad as it was, because its replicas may pause fetching and then make no calls.
func (m *Machine) compareDir(now time.Time, d *dir) {
	if d.slow || d.Full {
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
	if d.Full || slices.ContainsFunc(m.links, relieved) {
		d.betterPeerUntil = now.Add(betterPeerFor)
	} else if !now.Before(d.betterPeerUntil) {
		d.betterPeerUntil = time.Time{}
	}
}

// blameOrExcuse gives the verdict on a directory that is slow or full now. One that has a better
// peer stays blamed, because its bypass changes the loads.
func (m *Machine) blameOrExcuse(d *dir) {
	reason := ""
	if !d.Full && d.betterPeerUntil.IsZero() {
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
	case d.Full:
		m.say(DiskFull, "dir", d.Name)
	case !m.stuck: // that has its own verdict
		m.say(DiskSlow, "dir", d.Name, "callTakes", d.worst.Lag, "waitingCalls", d.Waiting, "bytesPerSecond", d.worst.Load,
			"readsHangFor", d.reads.lag().Round(time.Second), "metadataHangsElsewhereFor", m.metadataLag(d).Round(time.Second))
	}
	d.excused, d.blamed = false, true
}

// describe returns what other nodes learn about a directory.
func (d *dir) describe(now time.Time) Disk {
	out := Disk{
		ID: d.ID, Logs: d.Logs, Metadata: d.Metadata, Slow: d.slow && !d.excused, Full: d.Full, Impaired: d.impaired,
		HasBetterPeer: !d.betterPeerUntil.IsZero(), Probed: now.Sub(d.answered) < stale, Lag: d.lag(), Load: d.load.rate(),
	}
	if !d.impaired { // a slow disk is judged only by what clients wait for
		out.Lag = max(out.Lag, d.took[0], d.took[1])
		if now.Sub(d.stuck) < stale { // a probe is much less work than the calls of a busy disk
			out.Lag = max(out.Lag, step)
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
			d = new(dir)
			m.dirs = append(m.dirs, d)
		}
		m.look(now, d, s)
		if s.Logs {
			m.countReads(now, &d.reads, s)
			d.clientLag = max(m.clientLag(), d.reads.lag(), m.metadataLag(d))
		}
		m.judgeDir(now, d)
		if d.impaired {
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
		if !d.probing && !d.Full && m.passed(now, d.began.Add(round)) {
			d.probing, d.began = true, now
			m.ready.Probe = append(m.ready.Probe, d.Name)
		}
		all = append(all, d.describe(now))
	}
	changed := !slices.EqualFunc(all, m.own.Dirs, func(a, b Disk) bool { a.Lag, a.Load = b.Lag, b.Load; return a == b })
	if changed || asked && m.passed(now, m.own.at.Add(round)) {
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
