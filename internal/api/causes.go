package api

import (
	"fmt"

	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// causes logs the errors of one request whose codes don't say what went wrong. Unlike the request,
// it may be kept, and used on any goroutine.
type causes struct {
	key   int16
	write func(key int16, cause error)
}

func causesOf(r *rpc.Request) causes {
	if r.Conn == nil {
		return causes{}
	}
	return causes{r.Key, r.Conn.LogCause}
}

func (c causes) log(err error) {
	if hidesCause(err) {
		c.logAny(err)
	}
}

// logAny logs an error, whatever its code.
func (c causes) logAny(err error) {
	if c.write != nil {
		c.write(c.key, err)
	}
}

func (c causes) logPartition(topic string, partition int32, err error) {
	if hidesCause(err) {
		c.log(fmt.Errorf("partition %s-%d: %w", topic, partition, err))
	}
}

// hidesCause reports whether an error has a vague code, and says more than that code.
func hidesCause(err error) bool {
	switch code := kerr.Code(err); code {
	case kerr.UnknownServerError.Code, kerr.KafkaStorageError.Code, kerr.CorruptMessage.Code, kerr.NetworkException.Code:
		return err != kerr.ForCode(code)
	}
	return false
}
