package storage

import (
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/kafka"
)

// Settings are the values that the logs of a directory share. They may change while it is open.
type Settings struct {
	config     atomic.Pointer[Config] // configuration that a log received last; see shared
	expiration atomic.Int64           // of producers, a time.Duration
	verify     atomic.Bool            // see SetVerification

	startMoved atomic.Pointer[func(kafka.TopicPartition)]
}

// Settings returns the directory's settings.
func (d *Dir) Settings() *Settings { return &d.settings }

// SetProducerExpiration changes how long the state of idle producers is kept. It takes effect at
// the next check.
func (s *Settings) SetProducerExpiration(t time.Duration) { s.expiration.Store(int64(t)) }

// ProducerExpiration returns that time.
func (s *Settings) ProducerExpiration() time.Duration { return time.Duration(s.expiration.Load()) }

// SetVerification changes whether the first batch of a transaction must be verified.
func (s *Settings) SetVerification(on bool) { s.verify.Store(on) }

// shared returns a shared copy of a configuration because many logs have the same one.
func (s *Settings) shared(c *Config) *Config {
	if last := s.config.Load(); last != nil && *last == *c {
		return last
	}
	s.config.Store(c)
	return c
}
