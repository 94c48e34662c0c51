package balance

import "slices"

// levelTraffic calls improve for each busy broker and those that could take some of its traffic.
// ideal is the amount to transfer.
func (l *layout) levelTraffic(improve func(from, to *broker, ideal int64) bool) bool {
	return l.level(compareTraffic, func(from, to *broker) bool {
		ideal := min((from.traffic.amount-to.traffic.amount)/2, from.traffic.amount-int64(from.traffic.fair))
		return from.LeaderRank == to.LeaderRank && l.isHigh(&l.traffic, &from.traffic) &&
			l.closes(&from.traffic, &to.traffic, 1) && improve(from, to, ideal)
	})
}

// relieves reports whether the transfer of some of a partition's traffic helps a busy broker.
func (l *layout) relieves(r *replica, from, to *broker, amount int64) bool {
	return l.surelyCounts(&l.traffic, r.whole) && l.closes(&from.traffic, &to.traffic, amount)
}

// handOverTraffic relieves busy brokers by changes of leaders.
func (l *layout) handOverTraffic() bool {
	return l.levelTraffic(func(from, to *broker, ideal int64) bool {
		p := cheapest(from.some(func(r *replica) bool {
			return r.leads && l.surelyCounts(&l.traffic, r.whole) && !r.pinned && !r.lacks(to) && l.relieves(r, from, to, r.lead)
		}), func(r *replica) [3]int64 { return [3]int64{distance(r.lead, ideal)} })
		if p != nil {
			p.prefer(to)
		}
		return p != nil
	})
}

// moveTraffic relieves busy brokers by copies. It prefers much traffic for few bytes.
func (l *layout) moveTraffic() bool {
	return l.levelTraffic(func(from, to *broker, ideal int64) bool {
		a := l.allowance(from, to)
		return moveCheapest(from, to,
			func(r *replica) bool {
				return a.takesBytes(r.size) && l.relieves(r, from, to, r.traffic) && l.mayMove(r, from, to)
			},
			func(r *replica) [3]int64 {
				useful := min(r.traffic, 2*ideal-r.traffic)
				return [3]int64{r.moreCopies(from, to), -int64(float64(useful) / float64(r.Copied()+slackBytes) * (1 << 30))}
			}) || l.swapTraffic(from, to)
	})
}

// swapTraffic exchanges a busy replica for a quiet one, for brokers that have their shares of the
// bytes already.
func (l *layout) swapTraffic(from, to *broker) bool {
	quiet := slices.Collect(to.some(func(q *replica) bool { return l.mayMove(q, to, from) }))
	var busiest, quietest *partition
	var most int64
	forth, back := l.allowance(from, to), l.allowance(to, from)
	for r := range from.some(func(r *replica) bool { return l.surelyCounts(&l.traffic, r.whole) && l.mayMove(r, from, to) }) {
		for _, q := range quiet {
			amount, bytes := r.counted(from)-q.counted(to), r.bytes-q.bytes
			keepsBytes := bytes <= forth.bytes && -bytes <= back.bytes
			if amount > most && l.surelyCounts(&l.traffic, amount) && l.relieves(r, from, to, amount) && keepsBytes {
				busiest, quietest, most = r.partition, q.partition, amount
			}
		}
	}
	if busiest != nil {
		busiest.move(from, to)
		quietest.move(to, from)
	}
	return busiest != nil
}

// counted returns what the gauge of a broker has for its replica.
func (p *partition) counted(b *broker) int64 { return p.in + p.lead*int64(count(p.on[0] == b)) }
