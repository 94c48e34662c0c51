package traffic

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestOutlive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		parent, signal := context.WithCancel(t.Context())
		ctx, release := outlive(parent, finishTimeout)
		defer release()
		time.AfterFunc(time.Hour, signal)
		begin := time.Now()
		<-ctx.Done()
		if took := time.Since(begin); took != time.Hour+finishTimeout {
			t.Errorf("it ended after %v", took)
		}
	})
}
