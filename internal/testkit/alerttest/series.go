package alerttest

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// Series has names of metrics with their labels, as shapeOf returns them.
type Series []string

var (
	label = regexp.MustCompile(`(\w+)="((?:[^"\\]|\\.)+)"`) // an empty label counts as none
	// Prometheus adds targetLabels. The product chooses the values of fixedLabels.
	targetLabels = []string{"job", "instance", "namespace", "pod"}
	fixedLabels  = []string{"cause", "clientid", "kind", "resource", "verdict"}
)

// Inputs returns the series that the cases for a file of rules expect from the product.
func Inputs(t *testing.T, rules string) (all Series) {
	t.Helper()
	for _, c := range Cases(t, rules) {
		for _, input := range c.Inputs {
			if nameOf(input.Series) != "up" {
				all = append(all, shapeOf(input.Series))
			}
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// Split returns the series that contain a text, and the others.
func (s Series) Split(text string) (with, without Series) {
	for _, shape := range s {
		if strings.Contains(shape, text) {
			with = append(with, shape)
		} else {
			without = append(without, shape)
		}
	}
	return with, without
}

// FindIn returns an error unless the text of /metrics has each series, with exactly its labels.
func (s Series) FindIn(scraped string) error {
	if len(s) == 0 {
		return errors.New("no case has such series")
	}
	if missing := s.MissingIn(scraped); len(missing) > 0 {
		return fmt.Errorf("the product doesn't serve %s", missing)
	}
	return nil
}

// MissingIn returns the series that the text of /metrics lacks.
func (s Series) MissingIn(scraped string) Series {
	served := map[string]bool{}
	for line := range strings.Lines(scraped) {
		served[shapeOf(line)] = true
	}
	return slices.DeleteFunc(slices.Clone(s), func(shape string) bool { return served[shape] })
}

func nameOf(series string) string { return series[:strings.IndexAny(series+" ", "{ ")] }

// shapeOf leaves out what differs between installations.
func shapeOf(series string) string {
	var labels []string
	for _, m := range label.FindAllStringSubmatch(series, -1) {
		switch pair, name := m[0], m[1]; {
		case slices.Contains(fixedLabels, name):
			labels = append(labels, pair)
		case !slices.Contains(targetLabels, name):
			labels = append(labels, name)
		}
	}
	slices.Sort(labels)
	return nameOf(series) + "{" + strings.Join(labels, ",") + "}"
}
