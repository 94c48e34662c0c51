package api

// A follower of Kafka has all partitions in one session. If they took turns, a
// write with acks=all would wait until each partition that catches up has had one. So those come
// last in a response. If that crowds them out, all partitions take turns in the next response.

import "github.com/highwater/highwater/internal/partition/wire"

// catchesUp reports whether a follower is below the last high watermark that it was sent. It is
// then neither in the ISR nor about to join.
func (p *SessionPartition) catchesUp() bool { return p.FetchOffset < p.highWatermark }

// visitLocked visits the session's active partitions in the order of the response.
func (s *fetchSession) visitLocked(visit func(*SessionPartition)) {
	inSyncFirst := s.follower && !s.takeTurns
	for p, n := s.active.first, s.active.n; n > 0; n-- {
		next := p.active.next // Keep may move p
		if inSyncFirst && p.catchesUp() {
			s.postponed = append(s.postponed, p)
		} else {
			visit(p)
		}
		p = next
	}
	for _, p := range s.postponed {
		visit(p)
	}
	clear(s.postponed)
	s.postponed = s.postponed[:0]
}

// crowdedOut reports whether the partitions in sync have left too little for those that catch up.
// seen has the partitions of the response, which may have up to maxBytes.
func crowdedOut(seen []*SessionPartition, resp *wire.FetchResponse, maxBytes int) bool {
	n, inSync := 0, 0
	for i := range resp.Topics {
		for j := range resp.Topics[i].Partitions {
			bytes := resp.Topics[i].Partitions[j].Bytes()
			if seen[n].catchesUp() {
				// A batch above the partition's limit is only sent as the first of a response.
				mayNeedFirstPlace := inSync > 0 && bytes == 0
				return mayNeedFirstPlace || inSync > maxBytes/2
			}
			n, inSync = n+1, inSync+bytes
		}
	}
	return false
}
