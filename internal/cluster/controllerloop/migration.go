package controllerloop

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/controller"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/zookeeper/migration"
)

// Migrate does a job that the migration's Driver has for the controller of an epoch. It calls done
// once, after the commit, unless it returns an error.
func (d *Decider) Migrate(now time.Time, epoch kafka.LeaderEpoch, job *migration.Job, done func(migration.Outcome)) error {
	if d.active == nil || d.active.Epoch() != epoch {
		done(migration.Outcome{Err: kerr.NotController})
		return nil
	}
	var steps []func() controller.Result
	var err error
	switch {
	case job.Confirm:
		steps = append(steps, d.active.Migration.Confirm)
	case job.Halt:
		d.active.Migration.Halt()
	case job.Resume:
		d.active.Migration.Resume()
	case job.Renew != nil:
		steps = append(steps, func() controller.Result { return d.active.Migration.Renew(job.Renew) })
	default:
		steps, err = d.active.Migration.Import(job.Copy.Records, job.Copy.Brokers)
	}
	if err != nil {
		done(migration.Outcome{Err: err})
		return nil
	}
	for _, step := range steps {
		if wrote, err := d.write(step(), now); err != nil {
			return err
		} else if !wrote {
			done(migration.Outcome{Err: kerr.NotController})
			return nil
		}
	}
	last := d.active.NextOffset() - 1
	return d.respond(request{done: func(_ kmsg.Response, err error) { done(migration.Outcome{Err: err, Offset: last}) }}, controller.Result{}, now)
}

// Migrate is Decider.Migrate on the Loop's goroutine. It doesn't block. After Close, done may never
// be called.
func (l *Loop) Migrate(epoch kafka.LeaderEpoch, job *migration.Job, done func(migration.Outcome)) {
	l.tell(news{work: func(now time.Time) error { return l.decider.Migrate(now, epoch, job, done) }})
}
