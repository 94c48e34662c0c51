package console

import (
	"net/url"
	"time"
)

func changesView(url.Values) (view, error) {
	return func(k *connection) (any, time.Duration, error) {
		t, err := k.ReadTimeline(time.Time{})
		return t, pauseFor(len(t.Events) * len(t.Sources)), err
	}, nil
}
