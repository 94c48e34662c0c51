package backup

// Queue runs jobs at the same time, and finishes them in their order, on its owner's goroutine.
type Queue struct {
	runtime Runtime
	limit   int
	jobs    []queued
	err     error
}

type queued struct {
	wait   func()
	finish func() error
}

// NewQueue returns a Queue with at most limit unfinished jobs.
func NewQueue(rt Runtime, limit int) *Queue { return &Queue{runtime: rt, limit: limit} }

// Add starts work. If that fills the queue, it finishes the oldest job. After an error, no job is
// started or finished.
func (q *Queue) Add(work func(), finish func() error) {
	if q.err != nil {
		return
	}
	q.jobs = append(q.jobs, queued{q.runtime.Go(work), finish})
	if len(q.jobs) == q.limit {
		q.finishOldest()
	}
}

func (q *Queue) finishOldest() {
	job := q.jobs[0]
	q.jobs[0], q.jobs = queued{}, q.jobs[1:]
	job.wait()
	if q.err == nil {
		q.err = job.finish()
	}
}

// Err returns the first error so far.
func (q *Queue) Err() error { return q.err }

// Wait finishes all jobs, and returns the first error. It must follow the last Add.
func (q *Queue) Wait() error {
	for len(q.jobs) > 0 {
		q.finishOldest()
	}
	return q.err
}
