package raft

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// voterChange is a pending change of the voter set, from the request until its Voters record is
// committed. There is at most one at a time (KIP-853).
type voterChange struct {
	id      uint64 // of the request; 0 once it is answered
	kind    changeKind
	key     ReplicaKey
	voter   Voter
	version int16
	ack     bool         // answer after the commit; otherwise after the append
	corr    uint64       // of the ApiVersions request to the new voter; 0 if none is under way
	last    kafka.Offset // of the Voters record; -1 before it is appended
	until   time.Time    // when the request fails; the record may still be committed later
}

type changeKind int8

const (
	addVoter changeKind = iota
	removeVoter
)

func (r *Raft) pendingChange() *voterChange {
	if r.lead == nil {
		return nil
	}
	return r.lead.change
}

func (r *Raft) answerChange(c *voterChange, err *kerr.Error, text *string) {
	if c.id == 0 {
		return
	}
	if err != nil && text == nil {
		text = new(err.Message())
	}
	switch c.kind {
	case addVoter:
		m := kmsg.NewPtrAddRaftVoterResponse()
		m.Version, m.ErrorCode, m.ErrorMessage = c.version, code(err), text
		r.reply(c.id, m)
	case removeVoter:
		m := kmsg.NewPtrRemoveRaftVoterResponse()
		m.Version, m.ErrorCode, m.ErrorMessage = c.version, code(err), text
		r.reply(c.id, m)
	}
	c.id = 0
}

func (r *Raft) endChange(err *kerr.Error) {
	c := r.lead.change
	r.lead.change = nil
	r.answerChange(c, err, nil)
}

func (r *Raft) expireChange(now time.Time) {
	c := r.lead.change
	if c == nil {
		return
	}
	if !now.Before(c.until) {
		r.endChange(kerr.RequestTimedOut)
		return
	}
	r.at(c.until)
}

func (r *Raft) changeCommitted(time.Time) {
	if c := r.lead.change; c != nil && c.last >= 0 && r.highWatermark > c.last {
		r.endChange(nil)
	}
}

// mayChangeVoters returns an error unless the voter set may change now. This requires kraft.version
// 1, a leader that has committed a record of its own epoch, and that the previous change is
// committed.
func (r *Raft) mayChangeVoters(verb string) *kerr.Error {
	if r.lead.change != nil {
		return kerr.RequestTimedOut.With("Request timed out waiting for leader to handle previous voter change request")
	}
	if r.highWatermark <= r.lead.epochStart {
		return kerr.RequestTimedOut.With("Request timed out waiting for leader to establish HWM and fence previous voter changes")
	}
	if r.KRaftVersion() < 1 {
		return kerr.UnsupportedVersion.With("Cluster doesn't support %s voter because the kraft.version feature is %d", verb, r.KRaftVersion())
	}
	if at := r.log.votersOffset(); at >= r.highWatermark {
		return kerr.RequestTimedOut.With("Request timed out waiting for voters to commit the latest voter change at Optional[%d] with HWM %d", at, r.highWatermark)
	}
	return nil
}

// forChange makes the first checks of a request to add or remove a voter. It returns an error if
// the request is for another cluster, if this node is not the leader, or if the request names no
// valid voter.
func (r *Raft) forChange(clusterID *string, voter ReplicaKey, request string) *kerr.Error {
	if !r.validClusterID(clusterID) {
		return kerr.InconsistentClusterID.With("The given id \"%s\" doesn't match the cluster id \"%s\"", *clusterID, r.cfg.ClusterID)
	}
	if err := r.forLeader(r.epoch); err != nil {
		return err
	}
	if voter.ID < 0 || voter.Directory.IsZero() {
		return kerr.InvalidRequest.With("%s voter request didn't include a valid voter", request)
	}
	return nil
}

func (r *Raft) handleAddVoter(now time.Time, id uint64, m *kmsg.AddRaftVoterRequest) {
	c := &voterChange{id: id, kind: addVoter, version: m.Version, ack: m.Version < 1 || m.AckWhenCommitted, last: -1}
	c.key = ReplicaKey{kafka.BrokerID(m.VoterID), m.VoterDirectoryID}
	if err := r.forChange(m.ClusterID, c.key, "Add"); err != nil {
		r.answerChange(c, err, nil)
		return
	}
	c.voter.Key = c.key
	for _, l := range m.Listeners {
		c.voter.Endpoints = append(c.voter.Endpoints, Endpoint{l.Name, l.Host, l.Port})
	}
	if len(c.voter.Endpoints) == 0 {
		r.answerChange(c, kerr.InvalidRequest.With("Add voter request didn't include the endpoints for the voter"), nil)
		return
	}
	at, ok := endpointOf(c.voter.Endpoints, r.cfg.Listener)
	if !ok {
		r.answerChange(c, kerr.InvalidRequest.With("Add voter request didn't include the default listener: %s", r.cfg.Listener), nil)
		return
	}
	if err := r.mayChangeVoters("adding"); err != nil {
		r.answerChange(c, err, nil)
		return
	}
	if _, ok := r.Voters().Get(c.key.ID); ok {
		r.answerChange(c, kerr.DuplicateVoter.With("The voter id for %v is already part of the set of voters %v.", c.key, r.Voters()), nil)
		return
	}
	// Ask the new voter which levels of kraft.version it supports, since no other node knows.
	n := Node{c.key.ID, at.Host, at.Port}
	if !r.send(now, n, apiVersionsRequest) {
		r.answerChange(c, kerr.RequestTimedOut.With("New voter %v is not ready to receive requests", c.key), nil)
		return
	}
	c.corr = r.corr
	c.until = now.Add(r.cfg.RequestTimeout)
	r.lead.change = c
}

// apiVersionsRequest asks a node for its supported versions. It includes this software's name and
// version because the receiver would otherwise reject the request (KIP-511).
func apiVersionsRequest() kmsg.Request {
	m := kmsg.NewPtrApiVersionsRequest()
	m.ClientSoftwareName, m.ClientSoftwareVersion = "highwater", "0"
	return m
}

func (r *Raft) apiVersionsAnswered(now time.Time, m *kmsg.ApiVersionsResponse, err error) {
	c := r.lead.change
	c.corr = 0
	if err != nil || m.ErrorCode != 0 {
		var what any = err
		if err == nil {
			what = kerr.ForCode(m.ErrorCode)
		}
		r.endChange(kerr.RequestTimedOut.With("Aborted add voter operation for since API_VERSIONS returned an error %v", what))
		return
	}
	if slices.ContainsFunc(m.ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool { return k.ApiKey == kmsg.Produce.Int16() }) {
		// A broker would raise the size of a majority without ever voting.
		r.endChange(kerr.InvalidRequest.With("Aborted add voter operation for %v since its endpoint is a broker's listener, not a controller's", c.key))
		return
	}
	known := false
	for _, f := range m.SupportedFeatures {
		if f.Name == "kraft.version" {
			c.voter.MinKRaft, c.voter.MaxKRaft = f.MinVersion, f.MaxVersion
			known = true
		}
	}
	if level := r.KRaftVersion(); !known || level < c.voter.MinKRaft || level > c.voter.MaxKRaft {
		r.endChange(kerr.InvalidRequest.With("Aborted add voter operation for %v since the kraft.version range (min: %d, max: %d) doesn't support the finalized version %d",
			c.key, c.voter.MinKRaft, c.voter.MaxKRaft, level))
		return
	}
	p := r.lead.find(c.key)
	if p == nil || p.lastCaughtUp.IsZero() || now.Sub(p.lastFetch) >= caughtUpForAdd {
		r.endChange(kerr.RequestTimedOut.With("Aborted add voter operation for %v since it is lagging behind", c.key))
		return
	}
	c.last = r.lead.proposeControl(now, []ControlRecord{Voters{r.Voters().With(c.voter)}})
	if !c.ack {
		r.answerChange(c, nil, nil)
	}
}

func (r *Raft) handleRemoveVoter(now time.Time, id uint64, m *kmsg.RemoveRaftVoterRequest) {
	c := &voterChange{id: id, kind: removeVoter, version: m.Version, last: -1, key: ReplicaKey{kafka.BrokerID(m.VoterID), m.VoterDirectoryID}}
	if err := r.forChange(m.ClusterID, c.key, "Remove"); err != nil {
		r.answerChange(c, err, nil)
		return
	}
	if err := r.mayChangeVoters("removing"); err != nil {
		r.answerChange(c, err, nil)
		return
	}
	v, ok := r.Voters().Get(c.key.ID)
	if !ok || v.Key != c.key || r.Voters().Len() == 1 {
		r.answerChange(c, kerr.VoterNotFound.With("Cannot remove voter %v from the set of voters %v", c.key, r.Voters()), nil)
		return
	}
	c.last = r.lead.proposeControl(now, []ControlRecord{Voters{r.Voters().Without(c.key.ID)}})
	c.until = now.Add(r.cfg.RequestTimeout)
	r.lead.change = c
}

func (r *Raft) handleUpdateVoter(now time.Time, ev *Request, m *kmsg.UpdateRaftVoterRequest) {
	resp := m.ResponseKind().(*kmsg.UpdateRaftVoterResponse)
	answer := func(err *kerr.Error) {
		resp.ErrorCode = code(err)
		resp.CurrentLeader.LeaderID, resp.CurrentLeader.LeaderEpoch = int32(r.leader), int32(r.epoch)
		if e, ok := r.leaderAddress(ev.Listener); ok {
			resp.CurrentLeader.Host, resp.CurrentLeader.Port = e.Host, int32(e.Port)
		}
		r.reply(ev.ID, resp)
	}
	if !r.validClusterID(m.ClusterID) {
		answer(kerr.InconsistentClusterID)
		return
	}
	if err := r.forLeader(kafka.LeaderEpoch(m.CurrentLeaderEpoch)); err != nil {
		answer(err)
		return
	}
	key := ReplicaKey{kafka.BrokerID(m.VoterID), m.VoterDirectoryID}
	v := Voter{Key: key, MinKRaft: m.KRaftVersionFeature.MinSupportedVersion, MaxKRaft: m.KRaftVersionFeature.MaxSupportedVersion}
	for _, l := range m.Listeners {
		v.Endpoints = append(v.Endpoints, Endpoint{l.Name, l.Host, l.Port})
	}
	if _, ok := endpointOf(v.Endpoints, r.cfg.Listener); !ok || m.VoterID < 0 || key.Directory.IsZero() || v.MinKRaft < 0 || v.MaxKRaft < v.MinKRaft {
		answer(kerr.InvalidRequest)
		return
	}
	level := r.KRaftVersion()
	if r.lead.change != nil || r.highWatermark <= r.lead.epochStart || (level > 0 && r.log.votersOffset() >= r.highWatermark) {
		answer(kerr.RequestTimedOut) // another change is not committed yet; the voter tries again
		return
	}
	if level < v.MinKRaft || level > v.MaxKRaft {
		answer(kerr.InvalidRequest)
		return
	}
	old, ok := r.Voters().Get(key.ID)
	switch {
	case !ok || !old.Key.Matches(key):
		answer(kerr.VoterNotFound)
		return
	case level == 0:
		r.lead.reported = append(slices.DeleteFunc(r.lead.reported, func(t Voter) bool { return t.Key.ID == key.ID }), v)
	case !old.equal(v):
		r.lead.proposeControl(now, []ControlRecord{Voters{r.Voters().With(v)}})
	}
	r.lead.heard(now, r, key)
	// Don't wait for the commit: the voter can tell from the log whether the change was made.
	answer(nil)
}

// CheckKRaftVersion returns an error if UpgradeKRaftVersion would refuse the level. It accepts the
// current level, and a higher one if every voter supports it.
func (r *Raft) CheckKRaftVersion(level int16) error {
	_, err := r.upgraded(level)
	return err
}

// UpgradeKRaftVersion raises kraft.version. The upgrade from 0 to 1 moves the voters from each
// node's configuration into the log. The leader appends the new level and what it knows about each
// voter as one batch, and returns the offset of the last record, or -1 if the level is already in
// effect.
func (r *Raft) UpgradeKRaftVersion(now time.Time, epoch kafka.LeaderEpoch, level int16) (kafka.Offset, error) {
	if (r.lead != nil && epoch != r.epoch) || !r.shutdownAt.IsZero() {
		return 0, errNotLeader(epoch)
	}
	voters, err := r.upgraded(level)
	if err != nil || voters.Len() == 0 {
		return -1, err
	}
	r.lead.upgrading = level
	return r.lead.proposeControl(now, []ControlRecord{KRaftVersion(level), Voters{voters}}), nil
}

// upgraded returns the voter set to write for a new level of kraft.version. The set is empty if the
// level is already in effect.
func (r *Raft) upgraded(level int16) (VoterSet, error) {
	if r.lead == nil {
		return VoterSet{}, errNotLeader(r.epoch)
	}
	now := max(r.KRaftVersion(), r.lead.upgrading)
	switch {
	case level == now:
		return VoterSet{}, nil
	case level < now:
		return VoterSet{}, kerr.InvalidUpdateVersion.With("Invalid upgrade of kraft.version from version KRAFT_VERSION_%d to KRAFT_VERSION_%d because the new version is a downgrade", now, level)
	}
	var out VoterSet
	for _, v := range r.Voters().Voters() {
		full := Voter{MaxKRaft: -1}
		if v.Key.ID == r.cfg.ID {
			full = r.ownVoter(0, 0)
		} else if i := slices.IndexFunc(r.lead.reported, func(t Voter) bool { return t.Key.ID == v.Key.ID }); i >= 0 {
			full = r.lead.reported[i]
		}
		if level < full.MinKRaft || level > full.MaxKRaft || full.Key.Directory.IsZero() {
			return VoterSet{}, kerr.InvalidUpdateVersion.With("Invalid upgrade of kraft.version to KRAFT_VERSION_%d because not all of the voters support it: "+
				"voter %d did not say that it does. After a start or an election, a retry in a few seconds may work", level, v.Key.ID)
		}
		out = out.With(full)
	}
	return out, nil
}

// membershipRequest returns the request that a follower sends to the leader about its own
// membership, or nil if there is none.
//
// A voter sends an update if the voter set has old endpoints for it. At kraft.version 0 the log has
// no voter set, so a voter reports to every new leader, which needs the reports for the upgrade to
// 1. A replica that is not a voter asks to be added if AutoJoin is set, unless it was removed
// (KAFKA-19850).
func (r *Raft) membershipRequest(voter bool) kmsg.Request {
	if voter {
		own, _ := r.Voters().Get(r.cfg.ID)
		if (r.KRaftVersion() == 0 && r.reported) || (r.KRaftVersion() > 0 && own.equal(r.ownVoter(own.MinKRaft, own.MaxKRaft))) {
			return nil
		}
		v := r.ownVoter(0, 0)
		m := kmsg.NewPtrUpdateRaftVoterRequest()
		m.ClusterID, m.CurrentLeaderEpoch = &r.cfg.ClusterID, int32(r.epoch)
		m.VoterID, m.VoterDirectoryID = int32(r.cfg.ID), r.cfg.Directory
		m.KRaftVersionFeature.MinSupportedVersion, m.KRaftVersionFeature.MaxSupportedVersion = v.MinKRaft, v.MaxKRaft
		for _, e := range v.Endpoints {
			l := kmsg.NewUpdateRaftVoterRequestListener()
			l.Name, l.Host, l.Port = e.Listener, e.Host, e.Port
			m.Listeners = append(m.Listeners, l)
		}
		return m
	}
	if !r.cfg.AutoJoin || r.joined || r.KRaftVersion() == 0 {
		return nil
	}
	if old, ok := r.Voters().Get(r.cfg.ID); ok {
		// An older directory of this node is still a voter. Remove it first.
		m := kmsg.NewPtrRemoveRaftVoterRequest()
		m.ClusterID, m.VoterID, m.VoterDirectoryID = &r.cfg.ClusterID, int32(old.Key.ID), old.Key.Directory
		return m
	}
	m := kmsg.NewPtrAddRaftVoterRequest()
	m.ClusterID, m.TimeoutMillis = &r.cfg.ClusterID, int32(r.cfg.RequestTimeout/time.Millisecond)
	m.VoterID, m.VoterDirectoryID, m.AckWhenCommitted = int32(r.cfg.ID), r.cfg.Directory, false
	for _, e := range r.cfg.Endpoints {
		l := kmsg.NewAddRaftVoterRequestListener()
		l.Name, l.Host, l.Port = e.Listener, e.Host, e.Port
		m.Listeners = append(m.Listeners, l)
	}
	return m
}

func (r *Raft) updateVoterAnswered(now time.Time, n Node, m *kmsg.UpdateRaftVoterResponse) bool {
	l := &m.CurrentLeader
	if l.LeaderID >= 0 {
		var endpoints []Endpoint
		if l.Port > 0 && l.Port < 1<<16 {
			endpoints = r.named(l.Host, uint16(l.Port))
		}
		if done, good := r.common(now, n, m.ErrorCode, l.LeaderID, l.LeaderEpoch, endpoints); done {
			return good
		}
	}
	if m.ErrorCode != 0 && m.ErrorCode != kerr.UnsupportedVersion.Code {
		return false
	}
	if r.role == Follower {
		r.reported = true
		r.fetchAt = now.Add(r.cfg.FetchTimeout)
	}
	return true
}
