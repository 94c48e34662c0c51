package api

import (
	"errors"

	"github.com/highwater/highwater/internal/quota/admission"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// convert runs one step of a conversion for an old client, and returns its error. The step gets the
// number of bytes that it may unpack at once.
//
// Compressed records don't say how large they are, so their memory can't be taken in advance. The
// step first runs with a limit that all turns can have at the same time. If that is too low, it
// runs again in the only turn for large records.
func (b *Broker) convert(r *rpc.Request, class admission.Class, step func(maxUnpacked int) error) (err error) {
	r.Convert(class, rpc.UsualRecords, func() { err = step(b.UsualUnpacked) })
	if tooLargeToConvert(err) && b.MaxUnpacked > b.UsualUnpacked {
		r.Convert(class, rpc.LargeRecords, func() { err = step(b.MaxUnpacked) })
	}
	return err
}

func tooLargeToConvert(err error) bool {
	_, ok := errors.AsType[record.TooLargeToConvert](err)
	return ok
}
