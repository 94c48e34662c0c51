package inspect

import (
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/insight/isrchanges"
	"github.com/highwater/highwater/internal/kafka"
)

// isrAnswerTime is how long a frozen broker can delay the output.
const isrAnswerTime = 3 * time.Second

// isrBrokers reads the changes that brokers have in memory. It asks them in turn, because the one
// that is cut off from the controllers doesn't learn of the changes that it causes.
type isrBrokers struct {
	links *client.Links
	addrs []string // the live brokers, according to the last answer
	turn  int
	next  kafka.Offset
}

// connect returns a bootstrap server's page, or nil if that server keeps no changes.
func (b *isrBrokers) connect() (*isrchanges.Page, error) {
	resp, err := b.links.Admin.Any("describeCluster", calls.ISRChanges.Request(isrchanges.Query{From: b.next}))
	if err != nil {
		return nil, err
	}
	return b.pageOf(resp.(*kmsg.DescribeClusterResponse)), nil
}

func (b *isrBrokers) pageOf(resp *kmsg.DescribeClusterResponse) *isrchanges.Page {
	if len(resp.Brokers) > 0 {
		b.addrs = nil
	}
	for _, n := range resp.Brokers {
		b.addrs = append(b.addrs, client.JoinAddress(n.Host, n.Port))
	}
	slices.Sort(b.addrs)
	page, err := calls.ISRChanges.Answer(resp, nil)
	if len(b.addrs) == 0 || err != nil {
		return nil
	}
	return &page
}

// read returns the page of the next broker that has one.
func (b *isrBrokers) read() (page *isrchanges.Page, err error) {
	for range len(b.addrs) {
		b.turn++
		if page, err = b.ask(b.addrs[b.turn%len(b.addrs)]); err == nil {
			break
		}
	}
	return page, err
}

func (b *isrBrokers) ask(addr string) (*isrchanges.Page, error) {
	link, err := b.links.LinkTo(addr)
	if err != nil {
		return nil, err
	}
	resp, err := b.links.AskWithin(link, calls.ISRChanges.Request(isrchanges.Query{From: b.next}), isrAnswerTime)
	if err != nil {
		return nil, err
	}
	page := b.pageOf(resp.(*kmsg.DescribeClusterResponse))
	if page == nil {
		return nil, fmt.Errorf("the broker at %s doesn't keep these changes; use --bootstrap-controller", addr)
	}
	return page, nil
}

// watchBrokers prints a page, and the changes that follow it.
func (w *isrWatcher) watchBrokers(b *isrBrokers, first *isrchanges.Page) error {
	if first.Start > b.next {
		w.e.Errorf("The broker knows the changes from offset %d on. --bootstrap-controller may show older ones.", first.Start)
	}
	for _, c := range first.Changes {
		w.print(c)
	}
	b.next = first.Next
	w.e.Stoppable()
	w.e.Errorf("Watching from offset %d of the metadata log.", b.next)
	for failing := false; client.Sleep(w.e.Context, isrPollInterval) == nil; w.e.Flush() {
		page, err := b.read()
		if err != nil {
			if !failing && w.e.Context.Err() == nil {
				w.e.Errorf("Waiting for a broker: %v", err)
			}
			failing = true
			_, _ = b.connect() // other brokers may be the first to return; the next read tells
			continue
		}
		if page.Start > b.next {
			w.e.Errorf("Changes at offsets %d to %d are missing, because the broker no longer has them.", b.next, page.Start-1)
		}
		for _, c := range page.Changes {
			w.print(c)
		}
		b.next, failing = max(b.next, page.Next), false
	}
	return w.e.Stopped()
}
