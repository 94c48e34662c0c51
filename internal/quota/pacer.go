package quota

import "time"

// Pacer keeps replication to a rate. Samples would forget a large response before it was paid for,
// and a move would run too fast. So Pacer keeps a balance instead, which starts at zero and can
// save up one sample's worth.
type Pacer struct {
	Limit  float64 // bytes per second
	Window Window

	balance float64
	updated time.Time
}

// Add records bytes that were copied for replicas that lag, and for replicas that are in sync.
// Nothing slows down the latter, so the debt that they cause is limited to one window.
func (p *Pacer) Add(now time.Time, lagging, inSync int) {
	p.advance(now)
	floor := min(p.balance, -p.Limit*p.Window.seconds())
	p.balance = max(p.balance-float64(inSync), floor) - float64(lagging)
}

// Pause returns the time until everything recorded, and extra more bytes, are paid for.
func (p *Pacer) Pause(now time.Time, extra int) time.Duration {
	p.advance(now)
	return pause((float64(extra) - p.balance) / p.Limit)
}

func (p *Pacer) advance(now time.Time) {
	if p.updated.IsZero() {
		p.updated = now
	}
	if now.After(p.updated) {
		p.balance = min(p.balance+p.Limit*now.Sub(p.updated).Seconds(), p.Limit*p.Window.Sample.Seconds())
		p.updated = now
	}
}
