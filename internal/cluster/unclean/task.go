package unclean

import (
	"errors"
	"slices"
	"sort"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
)

// Task is a series of requests to brokers. Call Start, and then Step after each answer and at each
// Deadline, until it is Done.
type Task struct {
	now, began, end time.Time

	queue   []Question
	open    int     // questions that Step has returned and that have no answer yet
	timers  []timer // earliest first
	expired bool
}

// Question is a request for a broker. The caller must call Answer once, after Timeout at the
// latest.
type Question struct {
	To      kafka.BrokerID
	Request kmsg.Request
	Answer  func(now time.Time, resp kmsg.Response, err error)
}

type timer struct {
	at time.Time
	f  func()
}

// These values are guesses.
const (
	// Timeout is how long a broker may take to answer, and how long an election waits for a
	// LogEndQuery.
	Timeout = 2 * time.Second

	maxOpen  = 256
	minPause = 20 * time.Millisecond
	maxPause = 3 * time.Second
)

// ErrNoListener is the answer to a Question that the caller has no way to send. It is not retried.
var ErrNoListener = errors.New("no listener of the broker matches this node's inter.broker.listener.name and security protocol")

var errNoAnswer = errors.New("the broker did not answer in time")

// Start sets the time that the task may take.
func (t *Task) Start(now time.Time, limit time.Duration) { t.began, t.end = now, now.Add(limit) }

// Step returns the questions to send now.
func (t *Task) Step(now time.Time) []Question {
	t.now = now
	if !t.Done() && !now.Before(t.end) {
		t.expired, t.queue, t.timers = true, nil, nil
	}
	for len(t.timers) > 0 && !t.timers[0].at.After(now) {
		f := t.timers[0].f
		t.timers = t.timers[1:]
		f()
	}
	n := min(len(t.queue), maxOpen-t.open)
	send := t.queue[:n:n]
	t.queue, t.open = t.queue[n:], t.open+n
	return send
}

// Deadline returns when to call Step if no answer arrives.
func (t *Task) Deadline() time.Time {
	if len(t.timers) > 0 && t.timers[0].at.Before(t.end) {
		return t.timers[0].at
	}
	return t.end
}

// Now returns the time of the last Step or answer.
func (t *Task) Now() time.Time { return t.now }

// Done reports whether the task is complete or its time is up. Later answers are ignored.
func (t *Task) Done() bool { return t.expired || t.open+len(t.queue)+len(t.timers) == 0 }

// at makes Step call f. The zero time means the next Step.
func (t *Task) at(when time.Time, f func()) {
	i := sort.Search(len(t.timers), func(i int) bool { return t.timers[i].at.After(when) })
	t.timers = slices.Insert(t.timers, i, timer{when, f})
}

// retry calls f after a pause that grows with the age of the task.
func (t *Task) retry(f func()) {
	t.at(t.now.Add(min(max(t.now.Sub(t.began)/4, minPause), maxPause)), f)
}

// ask queues a question. After an error, then receives an empty response.
func ask[R kmsg.Response](t *Task, to kafka.BrokerID, req kmsg.Request, then func(R, error)) {
	t.queue = append(t.queue, Question{to, req, func(now time.Time, resp kmsg.Response, err error) {
		t.now, t.open = now, t.open-1
		if t.expired {
			return
		}
		if err != nil {
			resp = kmsg.ResponseForKey(req.Key())
		}
		then(resp.(R), err)
	}})
}

// DescribeLogDirs asks a broker about all its logs, once. then isn't called if the time is up.
func (t *Task) DescribeLogDirs(of kafka.BrokerID, then func(*kmsg.DescribeLogDirsResponse, error)) {
	req := kmsg.NewPtrDescribeLogDirsRequest()
	extension.Disks.SetIf(&req.UnknownTags, true)
	ask(t, of, req, then)
}

// permanent reports whether it is useless to repeat a request after this error.
func permanent(err error) bool {
	return slices.ContainsFunc([]error{
		ErrNoListener, kerr.UnsupportedVersion, kerr.TopicAuthorizationFailed, kerr.ClusterAuthorizationFailed, kerr.TransactionalIDAuthorizationFailed,
	}, func(e error) bool { return errors.Is(err, e) })
}
