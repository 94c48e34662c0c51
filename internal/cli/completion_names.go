package cli

import (
	"context"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
)

// namesLimit is how long a Tab waits for the cluster. It is a guess at a user's patience.
var namesLimit = time.Second

// clusterNames returns the topics or groups for the option that ends a line, if the command would
// use the default servers and they answer in time.
func clusterNames(ctx context.Context, t *Tool, d defaults, line *tool.Line) []string {
	list := lister(line)
	if list == nil || d.servers == "" {
		return nil
	}
	p, err := d.fill(&tool.Env{Own: t.Own}, line)
	if err != nil || p.props == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, namesLimit)
	defer cancel()
	// A login may wait for a token or a ticket without watching ctx. The process then ends first.
	answer := make(chan []string, 1)
	go func() {
		a, err := client.NewAdmin(ctx, io.Discard, p.props)
		if err != nil {
			answer <- nil
			return
		}
		defer a.Close()
		names, _ := list(a) // a shell has no place for an error
		answer <- names
	}()
	select {
	case names := <-answer:
		slices.Sort(names)
		return slices.DeleteFunc(names, func(name string) bool { return !isPlainWord(name) })
	case <-ctx.Done():
		return nil
	}
}

// lister returns the call that lists the values of the option that ends a line, or nil.
func lister(line *tool.Line) func(*client.Admin) ([]string, error) {
	is := func(m tool.Mark, entityType string) bool {
		return line.Awaits.Marks&m != 0 || (line.Awaits.Marks&tool.Entity != 0 && slices.Contains(line.Values(tool.EntityType), entityType))
	}
	switch {
	case is(tool.Topic, "topics"):
		return (*client.Admin).TopicNames
	case is(tool.Group, "groups"):
		return groupNames
	}
	return nil
}

func groupNames(a *client.Admin) (names []string, _ error) {
	groups, err := a.ListGroups(nil, nil)
	for _, g := range groups {
		names = append(names, g.Group)
	}
	return names, err
}

// isPlainWord reports whether every shell takes a name literally. Any client may choose a group's
// name, and bash puts a completion into the command line without quotes.
func isPlainWord(name string) bool {
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-+/"
	return name != "" && strings.Trim(name, plain) == ""
}
