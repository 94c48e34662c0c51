package objstore

import (
	"bytes"
	"context"
	"errors"
	"io"
	"time"
)

// ProbeResult is what Probe has learned about a bucket.
type ProbeResult struct {
	Failures   []ProbeFailure // in the order of the steps
	Versioned  bool           // the bucket keeps deleted objects
	ExpiryRule string         // the id of a lifecycle rule that would expire the object
}

// ProbeFailure is a step that has failed.
type ProbeFailure struct {
	Step       ProbeStep
	Permission string // the one that is missing, if the store has denied the access
	Err        error
}

// ProbeStep says what a step does.
type ProbeStep string

// The steps. Only S3 has multipart uploads.
const (
	StepWrite       ProbeStep = "write an object"
	StepRead        ProbeStep = "read an object"
	StepReadMissing ProbeStep = "recognize a missing object"
	StepList        ProbeStep = "list objects"
	StepWriteParts  ProbeStep = "make a multipart upload"
	StepListUploads ProbeStep = "list multipart uploads"
	StepAbort       ProbeStep = "abort a multipart upload"
	StepDelete      ProbeStep = "delete an object"
)

const (
	probeText = "Highwater has tested this store. This object may be deleted."
	// stepTimeout is longer than throttlePatience, so that the result has the server's own error.
	stepTimeout = 20 * time.Second
)

type prober struct {
	bucket  Bucket
	key     string
	written []string
	result  ProbeResult
}

// Probe tries every kind of request that the methods of a bucket make. It writes small objects
// whose keys begin with an unused key, and deletes them. It goes on after a failure, unless it
// can't write at all.
func Probe(ctx context.Context, b Bucket, key string) ProbeResult {
	p := &prober{bucket: b, key: key, written: []string{key}}
	if !p.try(ctx, StepWrite, p.write) {
		return p.result
	}
	if p.try(ctx, StepRead, p.read) {
		p.try(ctx, StepReadMissing, p.readMissing)
	}
	p.try(ctx, StepList, p.list)
	if s, ok := b.(*S3); ok {
		p.tryMultipart(ctx, s)
	}
	p.try(ctx, StepDelete, p.delete)
	return p.result
}

// try runs a step, and reports whether it has succeeded.
func (p *prober) try(ctx context.Context, step ProbeStep, run func(context.Context) error) bool {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	err := run(ctx)
	if err == nil {
		return true
	}
	p.result.Failures = append(p.result.Failures, ProbeFailure{step, missingPermission(err), err})
	return false
}

func (p *prober) write(ctx context.Context) error {
	s, ok := p.bucket.(*S3)
	if !ok {
		return p.bucket.Put(ctx, p.key, Bytes([]byte(probeText)))
	}
	// The answer shows these settings of the bucket, without the permission to read them.
	info, err := s.putWhole(ctx, p.key, Bytes([]byte(probeText)))
	p.result.Versioned = info.VersionID != "" && info.VersionID != "null"
	p.result.ExpiryRule = info.ExpirationRuleID
	return err
}

func (p *prober) read(ctx context.Context) error {
	const position = 5
	part := make([]byte, 10)
	if err := p.bucket.Read(ctx, p.key, position, part); err != nil {
		return err
	}
	whole, err := p.bucket.ReadAll(ctx, p.key, int64(len(probeText)))
	if err == nil && (string(whole) != probeText || !bytes.HasPrefix(whole[position:], part)) {
		return errors.New("the store returned other bytes")
	}
	return err
}

func (p *prober) readMissing(ctx context.Context) error {
	err := p.bucket.Read(ctx, p.key+"-missing", 0, make([]byte, 1))
	if denied, ok := errors.AsType[*deniedError](err); ok {
		// S3 hides the absence of an object from a user who may not list the bucket.
		denied.permission = listObjects.permission
	}
	switch {
	case err == nil:
		return errors.New("the store returned an object that nobody has written")
	case errors.Is(err, ErrMissing):
		return nil
	}
	return err
}

func (p *prober) list(ctx context.Context) error {
	found := false
	err := p.bucket.List(ctx, p.key, func(o Object) { found = found || o.Key == p.key })
	if err == nil && !found {
		return errors.New("the listing lacks the object that was just written")
	}
	return err
}

// tryMultipart completes one upload, and aborts another.
func (p *prober) tryMultipart(ctx context.Context, s *S3) {
	noMore := func() (*io.SectionReader, error) { return Bytes(nil), nil }
	completed, aborted := p.key+"-completed", p.key+"-aborted"
	p.written = append(p.written, completed, aborted)
	var open multipart
	if !p.try(ctx, StepWriteParts, func(ctx context.Context) (err error) {
		if err = s.putMultipart(ctx, completed, Bytes([]byte(probeText)), noMore); err == nil {
			open, err = s.begin(ctx, aborted)
		}
		return err
	}) {
		return
	}
	p.try(ctx, StepListUploads, func(ctx context.Context) error {
		ids, err := s.unfinished(ctx, aborted)
		if err == nil && len(ids) == 0 {
			return errors.New("the listing lacks the upload that has just begun")
		}
		return err
	})
	if !p.try(ctx, StepAbort, func(ctx context.Context) error { return s.abort(ctx, aborted, open.id) }) {
		// As an object, the upload can be deleted.
		p.try(ctx, StepWriteParts, func(ctx context.Context) error { return s.finish(ctx, open, Bytes([]byte(probeText)), noMore) })
	}
}

func (p *prober) delete(ctx context.Context) error {
	for _, key := range p.written {
		if err := p.bucket.Delete(ctx, key); err != nil {
			return err
		}
	}
	return nil
}
