package console

import (
	"cmp"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
	"github.com/highwater/highwater/internal/maintenance/safety"
)

// clusterPage has the data of the overview, brokers, quorum, topics and reassignments.
type clusterPage struct {
	Headline headline  `json:"headline"`
	Problems []problem `json:"problems"`
	// Outdated means that all but the brokers' own answers is only the last that they have heard.
	Outdated bool `json:"outdated"`
	// Note says what is missing from the picture.
	Note       string         `json:"note"`
	Pair       string         `json:"pair"` // the role and the lag in a pair of clusters
	Standby    *standbyPage   `json:"standby"`
	Brokers    []brokerRow    `json:"brokers"`
	Quorum     *quorumPage    `json:"quorum"`
	Topics     []topicRow     `json:"topics"`
	Moves      []moveRow      `json:"moves"`      // nil if unknown
	Partitions []partitionRow `json:"partitions"` // of one topic, or of all on request
	Topic      *topicPage     `json:"topic"`
	// KeepsDeleted is highwater.deleted.topics.retention.ms, or 0.
	KeepsDeleted int64 `json:"keepsDeleted"`
	// Safeguards has the values of those that are on.
	Safeguards map[string]string `json:"safeguards"`
	// Written is the sum of all end offsets at the time At, on request.
	Written *int64 `json:"written"`
	At      int64  `json:"at"`
}

type brokerRow struct {
	ID       kafka.BrokerID `json:"id"`
	Rack     string         `json:"rack"`
	Address  string         `json:"address"`
	State    string         `json:"state"`   // up, fenced, silent or unknown
	Leaders  *int           `json:"leaders"` // nil if unknown, like Lagging
	Replicas int            `json:"replicas"`
	Lagging  *int           `json:"lagging"`
	Dirs     []dirRow       `json:"dirs"`
	Findings []string       `json:"findings"`
}

type dirRow struct {
	Path     string `json:"path"`
	Failed   bool   `json:"failed"`
	Cordoned bool   `json:"cordoned"`
	Logs     int64  `json:"logs"`
	Total    int64  `json:"total"`
	Free     int64  `json:"free"`
}

type quorumPage struct {
	Leader        int32          `json:"leader"`
	Epoch         int32          `json:"epoch"`
	HighWatermark int64          `json:"highWatermark"`
	Static        bool           `json:"static"`
	Members       []quorumMember `json:"members"`
}

type quorumMember struct {
	ID      int32  `json:"id"`
	Voter   bool   `json:"voter"`
	Live    bool   `json:"live"`
	End     int64  `json:"end"`
	Fetched int64  `json:"fetched"` // milliseconds ago, by the leader's clock; -1 for never
	Address string `json:"address"`
}

type topicRow struct {
	Name       string `json:"name"`
	Partitions int    `json:"partitions"`
	Factor     int    `json:"factor"`
	MinISR     int    `json:"minIsr"` // 0 if the user may not see it
	Bytes      int64  `json:"bytes"`  // -1 if unknown
	State      state  `json:"state"`  // of its worst partition
	Affected   int    `json:"affected"`
	Protected  string `json:"protected"` // the pattern that forbids its deletion
}

type moveRow struct {
	Topic     string           `json:"topic"`
	Partition int32            `json:"partition"`
	Target    []kafka.BrokerID `json:"target"`
	Adding    []kafka.BrokerID `json:"adding"`
	Removing  []kafka.BrokerID `json:"removing"`
	Total     int64            `json:"total"`
	Left      *int64           `json:"left"` // nil if unknown, and then so is Total
	Stuck     string           `json:"stuck"`
}

type partitionRow struct {
	Topic     string           `json:"topic"`
	Partition int32            `json:"partition"`
	Leader    kafka.BrokerID   `json:"leader"`
	Replicas  []kafka.BrokerID `json:"replicas"`
	InSync    []kafka.BrokerID `json:"inSync"`
	Required  int              `json:"required"`
	Bytes     int64            `json:"bytes"`
	State     state            `json:"state"`
	*partitionDetail
}

// clusterView takes these parameters: topic adds its details, partitions those of all topics, and
// written the sum of their offsets.
func clusterView(query url.Values) (view, error) {
	return func(k *connection) (any, time.Duration, error) {
		o, err := k.whole.share(k.Admin.Context, k.session, func() (*overview, error) { return readOverview(k) })
		if err != nil {
			return nil, 0, err
		}
		d, page := o.diagnosis, new(o.page)
		for _, p := range d.Partitions {
			if query.Has("partitions") || p.ID.Topic == query.Get("topic") {
				page.Partitions = append(page.Partitions, partitionRow{Topic: p.ID.Topic, Partition: p.ID.Partition, Leader: p.Leader,
					Replicas: p.Replicas, InSync: list(d.InSync(p)), Required: p.Required(), Bytes: d.size(p), State: d.state(p)})
			}
		}
		if query.Has("topic") && len(page.Partitions) > 0 {
			page.Topic = describeTopic(k, d, page.Partitions)
		}
		if query.Has("written") {
			page.Written, page.At = written(k, d), time.Now().UnixMilli()
		}
		return page, inStep(time.Now(), pauseFor(len(d.Partitions))), nil
	}, nil
}

// overview is what the pages of clusterView have in common. They share it, and don't change it.
type overview struct {
	diagnosis *diagnosis
	page      clusterPage
}

func readOverview(k *connection) (*overview, error) {
	leave, err := k.enterWhole()
	if err != nil {
		return nil, err
	}
	defer leave()
	x, err := k.Diagnose(time.Second, false)
	if err != nil {
		return nil, err
	}
	d := diagnose(k, x)
	page := &clusterPage{Outdated: d.outdated, Safeguards: d.Safeguards.On, Problems: d.problems(), Brokers: d.brokers(), Topics: d.protect(d.topics()), KeepsDeleted: d.keepsDeleted(), Moves: d.moves(), Partitions: []partitionRow{}}
	if x.Pair != nil {
		page.Pair = strings.TrimSpace(reword(x.Pair.Summary()) + " " + x.Pair.ToolWarning())
		page.Standby = describePair(x.Pair, d.liveAddress(), cmp.Or(k.target.protocol, protocols[0]) != protocols[0])
		found := rewordAll(x.Pair.Findings())
		if x.Pair.Restore.PointID != "" {
			page.Problems = append(page.Problems, problem{Harms: true, Title: "The restore is not finished", Causes: found})
		} else if len(found) > 0 {
			page.Problems = append(page.Problems, problem{Harms: x.Pair.AwaitsPeer, Title: "The pair of clusters needs attention", Causes: found, Advice: pairAdvice(x.Pair)})
		}
	}
	if x.Quorum != nil {
		page.Quorum = describeQuorum(x.View)
	}
	if client.Denied(x.NoQuorum) || client.Denied(x.Incomplete) {
		page.Note = "Your ACLs hide a part of the picture. All of it needs Describe on the cluster, and Describe and DescribeConfigs on all topics."
	}
	page.Headline = headlineOf(page, k.target.role, x.Pair)
	return &overview{d, *page}, nil
}

// written returns nil if a leader doesn't answer, because the sum would drop.
func written(k *connection, d *diagnosis) *int64 {
	l, keys := d.layout(k), client.SortedPartitions(d.Index)
	keys = slices.DeleteFunc(keys, internal)
	ends, sum := l.offsets(keys, latest), int64(0)
	for _, end := range ends {
		sum += end
	}
	if len(ends) < len(keys) {
		return nil
	}
	return &sum
}

func (d *diagnosis) brokers() []brokerRow {
	rows, at := make([]brokerRow, len(d.Brokers)), map[kafka.BrokerID]*brokerRow{}
	for i, b := range d.Brokers {
		r := d.Reports[b.ID]
		row := brokerRow{ID: b.ID, Rack: b.Rack, Address: r.Addr, State: "up", Dirs: []dirRow{}, Findings: []string{}}
		if r.Err != nil {
			row.State = "silent"
		} else if !b.Live {
			row.State = "fenced"
		} else if d.outdated {
			row.State = "unknown"
		}
		if !d.outdated {
			row.Leaders, row.Lagging = new(0), new(0)
		}
		for _, dir := range r.Dirs {
			row.Dirs = append(row.Dirs, dirRow{Path: dir.Dir, Failed: dir.ErrorCode != 0, Cordoned: dir.IsCordoned, Logs: r.DirBytes[dir.Dir], Total: dir.TotalBytes, Free: dir.UsableBytes})
		}
		rows[i], at[b.ID] = row, &rows[i]
	}
	for _, p := range d.Partitions {
		for _, id := range p.Replicas {
			if row := at[id]; row != nil {
				row.Replicas++
				if id == p.Leader && !d.outdated {
					*row.Leaders++
				}
			}
		}
	}
	for _, f := range d.findings {
		if row := at[f.Broker]; row != nil {
			row.Findings = f.Lines
			if !d.outdated {
				row.Lagging = &f.Lagging
			}
		}
	}
	return rows
}

func (d *diagnosis) topics() []topicRow {
	rows := []topicRow{}
	for _, p := range d.Partitions { // sorted by topic
		if len(rows) == 0 || rows[len(rows)-1].Name != p.ID.Topic {
			rows = append(rows, topicRow{Name: p.ID.Topic, Factor: len(p.Target()), MinISR: p.MinISR})
		}
		row, s := &rows[len(rows)-1], d.state(p)
		row.Partitions, row.State = row.Partitions+1, max(row.State, s)
		if size := d.size(p); size >= 0 && row.Bytes >= 0 {
			row.Bytes += size
		} else {
			row.Bytes = -1 // a part would look like less
		}
		if s != healthy {
			row.Affected++
		}
	}
	return rows
}

func (d *diagnosis) moves() []moveRow {
	if d.Ongoing == nil {
		return nil
	}
	rows, moves := []moveRow{}, []safety.Move{}
	for _, p := range d.Partitions {
		move := (safety.Move{Partition: p.ID, Replicas: p.Target()})
		if p.Moving() {
			moves = append(moves, move)
			rows = append(rows, moveRow{Topic: p.ID.Topic, Partition: p.ID.Partition, Target: move.Replicas, Adding: list(p.Adding), Removing: list(p.Removing),
				Total: p.Size * int64(len(clusterview.CopyTargets(p, move))), Left: d.bytesLeft(p, move)})
		}
	}
	if len(moves) == 0 {
		return rows
	}
	stuck := map[string]string{}
	for _, r := range safety.Reassign(&d.Cluster, moves).Reasons {
		if r.Kind == safety.Stuck {
			stuck[r.Partition] = r.Text
		}
	}
	for i, move := range moves {
		rows[i].Stuck = stuck[move.Partition.String()]
	}
	return rows
}

// bytesLeft returns nil unless the leader and all that copy from it have answered.
func (d *diagnosis) bytesLeft(p safety.Partition, move safety.Move) *int64 {
	for _, id := range append(clusterview.CopyTargets(p, move), p.Leader) {
		if r := d.Reports[id]; r == nil || !r.Answered {
			return nil
		}
	}
	return new(d.BytesLeft(move))
}

// majorityView tells the pages of the other views whether their data is outdated.
func majorityView(url.Values) (view, error) {
	return func(k *connection) (any, time.Duration, error) {
		var v clusterview.View
		err := k.ReadQuorum(&v, false)
		return map[string]bool{"outdated": clusterview.LacksMajority(&v, err), "denied": client.Denied(err)}, pauseFor(0), nil
	}, nil
}

func describeQuorum(v *clusterview.View) *quorumPage {
	q := v.Quorum
	page := &quorumPage{Leader: q.LeaderID, Epoch: q.LeaderEpoch, HighWatermark: q.HighWatermark, Static: v.StaticVoters}
	for i, r := range slices.Concat(q.CurrentVoters, q.Observers) {
		m := quorumMember{ID: r.ReplicaID, Voter: i < len(q.CurrentVoters), End: r.LogEndOffset, Fetched: -1}
		if r.LastFetchTimestamp > 0 {
			m.Fetched = max(q.Leader.LastFetchTimestamp-r.LastFetchTimestamp, 0)
		}
		m.Live = slices.Contains(v.Voters, safety.Voter{ID: kafka.BrokerID(m.ID), Live: true})
		if !m.Voter {
			m.Live = m.Fetched >= 0 && m.Fetched <= safety.VoterLag.Milliseconds()
		} else if e := q.Nodes[m.ID]; len(e) > 0 {
			m.Address = client.JoinAddress(e[0].Host, int32(e[0].Port))
		}
		page.Members = append(page.Members, m)
	}
	slices.SortStableFunc(page.Members, func(a, b quorumMember) int { return cmp.Or(first(a.Voter, b.Voter), cmp.Compare(a.ID, b.ID)) })
	return page
}
