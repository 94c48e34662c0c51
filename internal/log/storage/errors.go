package storage

import (
	"errors"

	"github.com/highwater/highwater/internal/log/segment"
)

// ErrFailed is wrapped by every error of a log after a failed read, write or sync. The owner
// reports the log directory as failed and takes the partition offline. The log can be used again
// only after it is reopened, which recovers it.
var ErrFailed = errors.New("log failed")

// ErrClosed indicates that the log was closed or deleted.
var ErrClosed = segment.ErrClosed
