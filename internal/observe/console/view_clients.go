package console

import (
	"fmt"
	"math"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/insight/activity"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
)

const mostClients = 500 // on a page

// clientsPage is highwater clients.
type clientsPage struct {
	Clients []activity.Client `json:"clients"` // the busiest first
	Total   int               `json:"total"`
	// Notes name the brokers that lack clients. Young has those that only don't look back far.
	Notes []string `json:"notes"`
	Young []string `json:"young"`
}

// clientsView takes the parameters topic, group, broker and old. q is a part of a client's id,
// user, address or software.
func clientsView(query url.Values) (view, error) {
	var p parameters
	var brokers []kafka.BrokerID
	if id := p.number("broker", query.Get("broker")); id >= 0 {
		brokers = append(brokers, kafka.BrokerID(min(id, math.MaxInt32)))
	}
	q := activity.Query{Topic: query.Get("topic"), Group: query.Get("group"), Old: query.Has("old")}
	part := strings.ToLower(strings.TrimSpace(query.Get("q")))
	unwanted := func(c activity.Client) bool {
		onlyLooked := q.Topic != "" && c.ClientID == extension.ConsoleClient
		return onlyLooked || !strings.Contains(strings.ToLower(fmt.Sprintln(c.ClientID, c.User, c.Address, c.Software)), part)
	}
	return func(k *connection) (any, time.Duration, error) {
		if q.Topic != "" {
			if _, err := k.topicLayout(q.Topic); err != nil {
				return nil, 0, err
			}
		}
		all, err := k.Clients(q, brokers...)
		if err != nil {
			return nil, 0, err
		}
		found := slices.DeleteFunc(all.Clients, unwanted)
		page := clientsPage{Clients: list(found[:min(len(found), mostClients)]), Total: len(found), Notes: []string{}, Young: []string{}}
		if !k.target.role.Serves() {
			page.Notes = append(page.Notes, "This cluster serves no applications, and doesn't know the clients of a primary.")
		}
		for _, b := range all.Brokers {
			if b.Error != "" || b.Full {
				page.Notes = append(page.Notes, b.Gap())
			} else if b.Gap() != "" {
				page.Young = append(page.Young, b.Gap())
			}
		}
		return page, pauseFor(len(all.Clients)), nil
	}, p.err
}
