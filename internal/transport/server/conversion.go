package server

// This file limits what the conversion of records for old clients takes from other clients.
//
// Converted records can't stay in their files, so their memory has a budget of its own. A
// connection takes its share only when the response is the next one to be sent. From then on it
// waits for nothing but the disk, a processor and its client, and stalls.go watches the client.
//
// A healthy consumer can leave a response unread for long, because it fetches ahead of its work.
// stalls.go lets such clients keep a quarter of the budget. So responses get smaller as that
// quarter fills, until they fit into a socket's buffers.

import (
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/quota/admission"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// defaultConversionBytes is the budget if Config.QueuedBytes sets no limit. It is a quarter of a
// small node's default for that.
const defaultConversionBytes = 64 << 20

// ConversionBytes returns the budget for converted responses, given Config.QueuedBytes.
func ConversionBytes(queuedBytes int64) int64 {
	if queuedBytes <= 0 {
		return defaultConversionBytes
	}
	return max(queuedBytes/4, 1)
}

// A response may have this fraction of what the quarter has left, and always a size that a socket
// takes at once. The values are guesses.
const (
	responsesInFreeSpace = 8
	smallResponse        = 32 << 10
)

// conversions has the limits of a server.
type conversions struct {
	budget *budget
	limit  int64        // the size of the budget
	unsent atomic.Int64 // bytes of responses, also of those that are still being converted
	// A consumer keeps its turn while it waits behind all other work for a processor. So producers,
	// whose requests hold memory, have turns of their own.
	consumers, producers conversionGates
}

// conversionGates has the turns of one kind of client. Large records take a turn at both gates.
// They wait at large first, so that the waiters keep no turn from the usual ones.
type conversionGates struct{ all, large *admission.Gate }

func newConversionGates(turns int) conversionGates {
	return conversionGates{all: admission.NewGate(turns, time.Now), large: admission.NewGate(1, time.Now)}
}

func (s *Server) newConversions() conversions {
	bytes, turns := ConversionBytes(s.cfg.QueuedBytes), max(s.cfg.Conversions, 1)
	return conversions{budget: s.newBudget("conversions", bytes), limit: bytes,
		consumers: newConversionGates(turns), producers: newConversionGates(turns)}
}

// conversionShare is what a connection has taken from the budget for conversions.
type conversionShare struct {
	granted     int // during the conversion
	fromReserve bool
	response    int64 // afterwards, until it is sent
	unsent      int64 // its part of conversions.unsent
}

// reserveConversion waits until the connection may use n bytes, and limits its response.
func (c *conn) reserveConversion(n int) error {
	if err := c.flush(); err != nil {
		return err
	}
	c.narrow()
	b := c.s.conversions.budget
	got, err := c.awaitShare(b, n)
	if err != nil {
		return err
	}
	unsent := &c.s.conversions.unsent
	limit := max((b.slowShare()-unsent.Load())/responsesInFreeSpace, smallResponse)
	c.info.MaxConverted = int(limit)
	c.conversion = conversionShare{granted: n, fromReserve: got.fromReserve, unsent: min(limit, int64(n))}
	unsent.Add(c.conversion.unsent)
	return nil
}

// putConverted is put for a response that has a share. It exchanges the share for the size of the
// response, which may overdraw the budget.
func (c *conn) putConverted(s *slot) error {
	size := int64(s.req.Response.Len())
	c.s.conversions.budget.available.Add(-size)
	c.s.conversions.unsent.Add(size)
	c.releaseConversion()
	c.conversion = conversionShare{response: size, unsent: size}
	c.holder.converted.Store(size)
	defer c.releaseConversion()
	return c.put(s)
}

func (c *conn) releaseConversion() {
	b, share := c.s.conversions.budget, c.conversion
	c.conversion = conversionShare{}
	c.holder.converted.Store(0)
	c.s.conversions.unsent.Add(-share.unsent)
	b.releaseTo(share.fromReserve, share.granted)
	if share.response > 0 {
		b.refill(share.response)
	}
}

// converter implements rpc.Converter.
type converter conn

func (v *converter) Convert(class admission.Class, size rpc.RecordSize, work func()) {
	c := (*conn)(v)
	gates := c.s.conversions.producers
	if class == admission.Background {
		gates = c.s.conversions.consumers
	}
	if size == rpc.LargeRecords {
		large := c.takeTurnAt(gates.large, class)
		defer large.Leave()
	}
	turn := c.takeTurnAt(gates.all, class)
	defer turn.Leave()
	work()
}
