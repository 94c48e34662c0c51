package objstore

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/highwater/highwater/internal/backoff"
)

// operation describes a kind of request.
type operation struct {
	permission string // in an IAM policy
	slow       bool   // the server may work for minutes, and a proxy may hold back its white space
}

var (
	getObject      = operation{permission: "s3:GetObject"}
	putObject      = operation{permission: "s3:PutObject"}
	deleteObject   = operation{permission: "s3:DeleteObject"}
	listObjects    = operation{permission: "s3:ListBucket"}
	completeUpload = operation{permission: "s3:PutObject", slow: true}
	abortUpload    = operation{permission: "s3:AbortMultipartUpload"}
	listUploads    = operation{permission: "s3:ListBucketMultipartUploads"}
)

// A request that fails or stalls gets at least minAttempts, with random pauses that grow. The
// completion of a multipart upload is slow: it may move no byte for five minutes, and white space
// counts as progress.
//
// These values are guesses. A server that throttles is at work, so it gets more time than one that
// fails. That time still ends before a consumer's request times out, after 30 s by default.
const (
	minAttempts      = 3
	failurePatience  = 2 * time.Second
	throttlePatience = 15 * time.Second
	firstPause       = 100 * time.Millisecond
	longestPause     = 1600 * time.Millisecond
	slowStallFactor  = 10 // times StallTimeout, for a slow operation
)

// request sends one request.
type request func(ctx context.Context, client *minio.Core) error

// call runs a request, and repeats it unless the server has refused it for good.
func (s *S3) call(ctx context.Context, op operation, r request) error {
	ctx, cancel := within(ctx, s.opt.CallTimeout)
	defer cancel()
	var firstFailure time.Time
	for attempts := 1; ; attempts++ {
		if err := s.keys.await(ctx); err != nil {
			return s.explain(op, err)
		}
		err := s.attemptInRightStyle(ctx, op, r)
		if err == nil {
			return nil
		}
		if attempts == 1 {
			firstFailure = time.Now()
		}
		if refusesKey(err) && s.keys.dropRefused() && attempts == 1 {
			continue
		}
		if !worthRepeating(err, attempts, time.Since(firstFailure)) {
			return s.explain(op, err)
		}
		// The random half keeps requests that were throttled together from returning together.
		half := backoff.Backoff{First: firstPause, Max: longestPause}.Pause(attempts-1) / 2
		select {
		case <-ctx.Done():
			return s.explain(op, err)
		case <-time.After(half + rand.N(half)):
		}
	}
}

func worthRepeating(err error, attempts int, failingFor time.Duration) bool {
	switch {
	case isFinal(err):
		return false
	case attempts < minAttempts:
		return true
	case isThrottled(err):
		return failingFor < throttlePatience
	}
	return failingFor < failurePatience
}

func within(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	if limit == 0 {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, limit)
}

// attempt runs a request once, and ends it if no bytes move in either direction.
func (s *S3) attempt(ctx context.Context, client *minio.Core, op operation, r request) error {
	ctx, stop := within(ctx, s.opt.AttemptTimeout)
	defer stop()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	limit := s.opt.StallTimeout
	if op.slow {
		limit *= slowStallFactor
	}
	watchdog := time.AfterFunc(limit, func() { cancel(fmt.Errorf("the request made no progress for %v", limit)) })
	defer watchdog.Stop()
	ctx = context.WithValue(ctx, progressKey{}, func() { watchdog.Reset(limit) })
	if err := r(ctx, client); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}

// progressKey finds the function in a request's context that resets its watchdog.
type progressKey struct{}

// watchedTransport reports the progress of all bodies, also of those that only the library sees.
type watchedTransport struct {
	next http.RoundTripper
	ctx  context.Context // replaces that of each request, unless it is nil
}

func (t watchedTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.WithContext(cmp.Or(t.ctx, r.Context()))
	progress, ok := r.Context().Value(progressKey{}).(func())
	if !ok {
		return t.next.RoundTrip(r)
	}
	if r.ContentLength > 0 {
		r.Body = watchedBody{r.Body, progress}
	}
	response, err := t.next.RoundTrip(r)
	if err == nil {
		response.Body = watchedBody{response.Body, progress}
	}
	return response, err
}

type watchedBody struct {
	io.ReadCloser
	progress func()
}

func (w watchedBody) Read(b []byte) (int, error) {
	w.progress()
	return w.ReadCloser.Read(b)
}
