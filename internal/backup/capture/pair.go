package capture

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/backup/archive"
	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/standby"
)

// A standby has its primary's topic IDs, offsets and batches. So a backup goes on in the same store
// when the other cluster of a pair takes over. Each copy proves again that it continues.
//
// A cluster that was restored from the backup has all that too, and so has a detached standby. They
// run beside the original. Only the pair's own state tells them apart from a successor.

var errOtherCluster = errors.New("give each cluster a store of its own")

// chooseStore returns the cluster ID under which a store has this source's backup. After a switch
// that is the ID of its peer. resume checks the choice against the newest state.
func (r *runner) chooseStore(clusters []string) (string, error) {
	if clusters == nil || slices.Contains(clusters, r.cluster) {
		return r.cluster, nil
	}
	if name, err := archive.Succeeded(r.ctx, r.o.Store, clusters, r.cluster); name != "" || err != nil {
		return name, err
	}
	state, err := r.pairState(&r.view)
	switch {
	case err != nil:
		return "", err
	case state.Role == pair.Primary && slices.Contains(clusters, state.PeerClusterID):
		return state.PeerClusterID, nil
	case state.Role == pair.Primary && len(clusters) == 1: // the first cluster may have left the pair
		return clusters[0], nil
	}
	return "", fmt.Errorf("the store has the backup of cluster %s, but this is cluster %s: %w", strings.Join(clusters, " and "), r.cluster, errOtherCluster)
}

// followSwitch accepts a view of another cluster than the last, if that has taken over from it.
func (r *runner) followSwitch(v *view) error {
	if r.lastCluster == "" || v.cluster == r.lastCluster {
		return nil
	}
	state, err := r.pairState(v)
	if err != nil {
		return err
	}
	if !succeeds(state, r.lastCluster, r.terms[state.PairID.String()]) {
		return fmt.Errorf("the brokers now belong to cluster %s, which has not taken over from %s as its standby: %w", v.cluster, r.lastCluster, errOtherCluster)
	}
	r.o.Log.Info("the other cluster of the pair has taken over; going on with it", "cluster", v.cluster, "term", state.Term)
	r.terms[state.PairID.String()], r.lastOffset, r.lastCluster = state.Term, 0, v.cluster
	for _, p := range r.partitions {
		p.forgetProofs()
	}
	return nil
}

// noteTerm learns the term of a source that was promoted before the backup has first seen it. A
// source that doesn't tell it is backed up all the same.
func (r *runner) noteTerm() {
	if state, err := r.pairState(&r.view); err == nil && state.Role == pair.Primary {
		r.terms[state.PairID.String()] = max(r.terms[state.PairID.String()], state.Term)
	}
}

// succeeds refuses an old primary that doesn't know of its replacement, by its term.
func succeeds(s pair.State, predecessor string, term int64) bool {
	return s.Role == pair.Primary && s.PeerClusterID == predecessor && s.Term > term
}

// pairState returns the zero state for a cluster that can't be in a pair.
func (s *source) pairState(v *view) (pair.State, error) {
	a, err := calls.Standby.Answer(s.net.Request(v.brokers[0].Address, calls.Standby.Request(standby.Query{Kind: standby.AskStatus}), requestTimeout))
	switch {
	case errors.Is(err, extension.ErrUnsupported):
		return pair.State{}, nil
	case errors.Is(err, describe.ErrDenied):
		return pair.State{}, fmt.Errorf("the store has the backup of another cluster than %s: %w, or give the login Describe on the cluster if a standby has taken over", v.cluster, errOtherCluster)
	case err != nil || a.ClusterID != v.cluster:
		return pair.State{}, fmt.Errorf("ask cluster %s whether it is a promoted standby: %w", v.cluster, cmp.Or(err, errors.New("another cluster has answered")))
	}
	return a.State, nil
}
