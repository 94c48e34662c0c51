package server

// This file limits what the conversion of records for old clients takes from other clients.
//
// Converted records can't stay in their files, so their memory has a budget of its own. A
// connection takes its share only when the response is the next one to be sent. From then on it
// waits for nothing but the disk, a processor and its client, and stalls.go watches the client.

import (
	"runtime"
	"time"

	"github.com/highwater/highwater/internal/quota/admission"
)

// defaultConversionBytes is the budget if Config.QueuedBytes sets no limit. It is a quarter of a
// node's default for that.
const defaultConversionBytes = 64 << 20

// maxConversionTurns keeps the memory of unpacked records from growing with the processors. It is
// Kafka's default for num.io.threads.
const maxConversionTurns = 8

// conversions has the limits of a server.
type conversions struct {
	budget *budget
	// A consumer keeps its turn while it waits behind all other work for a processor. So producers,
	// whose requests hold memory, have turns of their own.
	consumers, producers *admission.Gate
}

func (s *Server) newConversions() conversions {
	bytes := int64(defaultConversionBytes)
	if s.cfg.QueuedBytes > 0 {
		bytes = max(s.cfg.QueuedBytes/4, 1)
	}
	turns := min(max(runtime.GOMAXPROCS(0)/2, 1), maxConversionTurns)
	return conversions{s.newBudget("conversions", bytes), admission.NewGate(turns, time.Now), admission.NewGate(turns, time.Now)}
}

// conversionShare is what a connection has taken from the budget for conversions.
type conversionShare struct {
	granted     int
	fromReserve bool
	overdrawn   int // by a response that became larger than expected
}

// reserveConversion waits until the connection may use n bytes.
func (c *conn) reserveConversion(n int) error {
	if err := c.flush(); err != nil {
		return err
	}
	// The wait must not keep the memory of producers, and a connection has only one claim.
	c.budget.forget(c)
	c.narrow()
	b, windowFromReserve := c.s.conversions.budget, c.fromReserve
	defer func() { c.fromReserve = windowFromReserve }()
	defer c.wake() // park may have used up a wake-up that had another reason
	for c.fromReserve = false; !b.try(c, n); {
		if dead := c.dead.Load(); dead != nil {
			b.forget(c)
			return *dead
		}
		c.endTurn()
		c.holder.begin(c.budget, c.budgeted)
		c.park()
		c.holder.end()
	}
	c.conversion = conversionShare{granted: n, fromReserve: c.fromReserve}
	return nil
}

// putConverted is put for a response that has a share.
func (c *conn) putConverted(s *slot) error {
	defer c.releaseConversion()
	share := &c.conversion
	share.overdrawn = max(s.req.Response.Len()-share.granted, 0)
	c.s.conversions.budget.available.Add(-int64(share.overdrawn))
	c.holder.converted.Store(int64(share.granted + share.overdrawn))
	return c.put(s)
}

func (c *conn) releaseConversion() {
	b, share := c.s.conversions.budget, c.conversion
	c.conversion = conversionShare{}
	c.holder.converted.Store(0)
	b.available.Add(int64(share.overdrawn))
	b.releaseTo(share.fromReserve, share.granted)
}

// converter implements rpc.Converter.
type converter conn

func (v *converter) Convert(class admission.Class, work func()) {
	turn := (*conn)(v).takeConversionTurn(class)
	defer turn.Leave()
	work()
}

func (c *conn) takeConversionTurn(class admission.Class) admission.Turn {
	if r := c.progress; r != nil { // a request that waits here doesn't hang
		r.begun.Add(-1)
		defer r.begun.Add(1)
	}
	c.endTurn()
	gate := c.s.conversions.producers
	if class == admission.Background {
		gate = c.s.conversions.consumers
	}
	turn := gate.Enter(class)
	c.tick(time.Now())
	c.takeTurn(class)
	return turn
}
