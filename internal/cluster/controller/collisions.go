package controller

import (
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
)

// collisions finds existing topics with metric names that would collide with those of a new topic.
// Metric names contain "_" instead of ".".
type collisions struct {
	names map[string][]string // by the name with underscores; each list is sorted
}

func (n *collisions) begin(base *metadata.Image) {
	n.names = make(map[string][]string)
	for t := range base.Topics() {
		n.add(t.Name)
	}
}

func collides(name string) bool { return strings.ContainsAny(name, "._") }

func (n *collisions) add(name string) {
	if !collides(name) {
		return
	}
	key := kafka.CollisionName(name)
	list := n.names[key]
	if i, found := slices.BinarySearch(list, name); !found {
		n.names[key] = slices.Insert(list, i, name)
	}
}

func (n *collisions) remove(t *metadata.Topic) {
	if t == nil || !collides(t.Name) {
		return
	}
	key := kafka.CollisionName(t.Name)
	list := n.names[key]
	if i, found := slices.BinarySearch(list, t.Name); found {
		list = slices.Delete(list, i, i+1)
	}
	if len(list) == 0 {
		delete(n.names, key)
	} else {
		n.names[key] = list
	}
}

// collision returns an existing topic that a new one would collide with.
func (n *collisions) collision(name string) (string, bool) {
	if !collides(name) {
		return "", false
	}
	list := n.names[kafka.CollisionName(name)]
	if len(list) == 0 {
		return "", false
	}
	return list[0], true
}

// checkNew returns why no new topic can have a name, or nil.
func (n *collisions) checkNew(img *metadata.Image, name string) error {
	if img.Topic(name) != nil {
		return kerr.TopicAlreadyExists.With("Topic '%s' already exists.", name)
	}
	if why := kafka.CheckTopicName(name); why != "" {
		return kerr.InvalidTopicException.With("Topic name is invalid: %s", why)
	}
	if other, ok := n.collision(name); ok {
		return kerr.InvalidTopicException.With("Topic '%s' collides with existing topic: %s", name, other)
	}
	return nil
}
