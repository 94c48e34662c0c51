package replay

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/highwater/highwater/internal/backup/settings"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
)

// Configs has the configs of the new topic.
type Configs struct {
	// Final has those of the original that the target takes.
	Final map[string]string
	// Temporary replaces some until Finish, so that the brokers take each record as it is.
	Temporary map[string]string
	// Held replaces some until the operator applies Release, so that no record expires.
	Held map[string]string

	batchBytes int // the size up to which records share a batch
}

// Change is a change of a topic's configs.
type Change struct {
	Set    map[string]string
	Delete []string
}

// Release returns the change that ends the held configs.
func (c *Configs) Release() Change { return c.undo(c.Held) }

func (c *Configs) undo(replaced map[string]string) Change {
	change := Change{Set: map[string]string{}}
	for _, key := range slices.Sorted(maps.Keys(replaced)) {
		if value, ok := c.Final[key]; ok {
			change.Set[key] = value
		} else {
			change.Delete = append(change.Delete, key)
		}
	}
	return change
}

func (c *Configs) atCreation() map[string]string {
	all := maps.Clone(c.Final)
	maps.Copy(all, c.Temporary)
	maps.Copy(all, c.Held)
	return all
}

const (
	minISRKey = "min.insync.replicas"
	tieredKey = "remote.storage.enable"
)

func (p *Plan) chooseConfigs() (err error) {
	wanted, known := p.originalConfigs()
	if !known {
		p.Notes = append(p.Notes, "The point lacks the original's configs, so the topic gets this cluster's defaults.")
	}
	p.Configs = Configs{Temporary: map[string]string{}, Held: map[string]string{}}
	if p.Configs.Final, err = p.accepted(wanted); err != nil {
		return err
	}
	p.holdRecords(known)
	p.admitRecords()
	_, err = p.validate(p.Configs.atCreation())
	return err
}

// originalConfigs also has the source's defaults, where the target has others.
func (p *Plan) originalConfigs() (wanted map[string]string, known bool) {
	all, wanted := p.o.Point.Catalog.Configs, map[string]string{}
	i := slices.IndexFunc(all, func(c metadata.Config) bool {
		return c.Resource == metadata.Resource{Type: metadata.ResourceTopic, Name: p.o.Topic}
	})
	if i < 0 {
		return wanted, false
	}
	wanted = settings.Inherited(&p.o.Point.Settings)
	maps.DeleteFunc(wanted, func(key, value string) bool { return key == minISRKey || p.defaults[key] == value })
	for _, e := range all[i].Entries {
		// These are about the original's replicas and its objects.
		if !strings.HasSuffix(e.Name, ".throttled.replicas") && !strings.HasPrefix(e.Name, "remote.log.") {
			wanted[e.Name] = e.Value
		}
	}
	delete(wanted, "message.format.version") // an old format takes no idempotent producer
	if n, _ := strconv.Atoi(wanted[minISRKey]); n > int(p.Factor) {
		wanted[minISRKey] = fmt.Sprint(p.Factor)
		p.Notes = append(p.Notes, fmt.Sprintf("The original had %s=%d.", minISRKey, n))
	}
	return wanted, true
}

// accepted leaves out the configs that the target refuses, each with a note.
func (p *Plan) accepted(wanted map[string]string) (map[string]string, error) {
	if _, err := p.validate(wanted); refusal(err) == nil {
		return wanted, err
	}
	keys, taken := slices.Sorted(maps.Keys(wanted)), map[string]string{}
	if i := slices.Index(keys, tieredKey); i >= 0 { // it is only valid with the right retention
		keys = append(slices.Delete(keys, i, i+1), tieredKey)
	}
	for _, key := range keys {
		taken[key] = wanted[key]
		_, err := p.validate(taken)
		if why := refusal(err); why != nil {
			delete(taken, key)
			p.Notes = append(p.Notes, fmt.Sprintf("%s=%s is left out, because this cluster refuses it: %s", key, wanted[key], why.Message()))
		} else if err != nil {
			return nil, err
		}
	}
	return taken, nil
}

// refusal returns the error with which a cluster refuses a config, or nil.
func refusal(err error) (why *kerr.Error) {
	if errors.Is(err, kerr.InvalidConfig) || errors.Is(err, kerr.PolicyViolation) {
		errors.As(err, &why)
	}
	return why
}

// final returns the value that a config will have in the end, or "" if that is unknown.
func (p *Plan) final(key string) string { return cmp.Or(p.Configs.Final[key], p.defaults[key]) }

// holdRecords keeps records from expiring. They have their old times, so many would expire at once.
func (p *Plan) holdRecords(knowsOriginal bool) {
	for _, key := range []string{"retention.ms", "retention.bytes"} {
		if p.Configs.Final[key] != "-1" { // a default may differ from broker to broker
			p.Configs.Held[key] = "-1"
		}
	}
	// Compaction goes on, unless it would remove more than the original's did. It removes
	// records without a key, and its lag counts from the records' times.
	hasLag := cmp.Or(p.final("min.compaction.lag.ms"), "0") != "0"
	if p.final("cleanup.policy") != "delete" && (!knowsOriginal || p.found.keyless || hasLag) {
		p.Configs.Held["cleanup.policy"] = "delete"
	}
}

// admitRecords lifts the limits that would refuse or change a record.
func (p *Plan) admitRecords() {
	c, unlimited := &p.Configs, fmt.Sprint(int64(math.MaxInt64))
	c.Temporary["message.timestamp.type"] = "CreateTime"
	c.Temporary["message.timestamp.before.max.ms"] = unlimited
	c.Temporary["message.timestamp.after.max.ms"] = unlimited
	if key := "message.timestamp.difference.max.ms"; p.final(key) != "" { // only Kafka 3.9 has it
		c.Temporary[key] = unlimited
	}
	maps.DeleteFunc(c.Temporary, func(key, value string) bool { return c.Final[key] == value })

	// A record may have fitted only with better compression, or under an earlier limit. The margins
	// are for headers, and for a codec that enlarges its input.
	needed := min(p.found.largest+p.found.largest/5+1024, math.MaxInt32)
	c.batchBytes = 512 << 10 // half of Kafka's default limit
	for _, key := range []string{"max.message.bytes", "max.decompressed.message.bytes", "segment.bytes"} {
		limit, err := strconv.Atoi(p.final(key))
		if err != nil {
			continue
		}
		if limit < needed {
			c.Temporary[key] = strconv.Itoa(needed)
		}
		c.batchBytes = min(c.batchBytes, limit/2)
	}
}
