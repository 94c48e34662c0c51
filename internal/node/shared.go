package node

import (
	"context"
	"log/slog"
	"runtime"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/insight/meter"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/quota/admission"
	"github.com/highwater/highwater/internal/quota/budget"
	"github.com/highwater/highwater/internal/vfs/osfs"
)

// shared is the state that all parts of a node may read. They hold it instead of the Node, and only
// the Node changes it.
type shared struct {
	devices  osfs.Devices // of the directories
	id       kafka.BrokerID
	log      *slog.Logger
	hostName string          // name of this machine, if a listener advertises it; set by bind
	life     context.Context // canceled when the node can't continue
	phase    phaseValue
	machine  budget.Machine // as it was at the start
	gates    *admission.Gates
	journal  *journal
	clients  *meter.Clients

	static *config.Broker                // from the configuration file
	config atomic.Pointer[config.Broker] // static plus the newest image's dynamic configs
	image  atomic.Pointer[metadata.Image]
}

func newShared(c *config.Broker, log *slog.Logger) *shared {
	s := &shared{id: kafka.BrokerID(c.NodeID), log: log, static: c, journal: newJournal(log)}
	s.clients = meter.NewClients(time.Now())
	s.gates = admission.NewGates(allDirs(c), runtime.GOMAXPROCS(0), time.Now)
	s.config.Store(c)
	s.image.Store(metadata.Empty())
	return s
}

// Image returns the newest metadata that the node has applied.
func (s *shared) Image() *metadata.Image { return s.image.Load() }

// Config returns the effective configuration, including dynamic configs.
func (s *shared) Config() *config.Broker { return s.config.Load() }

func (s *shared) idText() string { return strconv.Itoa(int(s.id)) }

func (s *shared) isControllerListener(name string) bool {
	return slices.Contains(s.static.ControllerListenerNames, name)
}

// controllerListener returns the name of the listener through which the node reaches controllers.
func (s *shared) controllerListener() string {
	if len(s.static.ControllerListenerNames) == 0 {
		return ""
	}
	return s.static.ControllerListenerNames[0]
}

// phase is the part of its life that a node is in. It only moves forward.
type phase int32

const (
	starting phase = iota
	running
	stopping
)

// phaseValue holds a phase that any goroutine may read.
type phaseValue struct{ v atomic.Int32 }

func (p *phaseValue) is(want phase) bool { return phase(p.v.Load()) == want }
func (p *phaseValue) set(to phase)       { p.v.Store(int32(to)) }
