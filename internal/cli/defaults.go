package cli

// A tool's parser calls defaults.apply, and the tool then sees the same as if the user had typed
// the defaults. A tool that is called as highwater NAME takes them from the environment. The rules:
//
//  1. A command that needs no cluster, or names its own, stays as it is.
//  2. Otherwise it gets the default servers, and the default file unless it names a file.
//  3. Unless it is known only to read, the cluster is named on standard error before it runs.
//  4. Without default servers, a command that lists or describes may use a broker on this machine.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
)

// idLimit is how long a tool waits for the cluster's id. It is a guess: enough for TLS and a login
// across an ocean, and little beside the 30 seconds or more that tools wait for a silent cluster.
const idLimit = 2 * time.Second

// defaults are the values of the two variables. An empty one is unset.
type defaults struct {
	servers, file string
	local         string // the address for rule 4
}

func defaultsFor(native bool) defaults {
	d := defaults{local: tool.LocalBroker}
	if native {
		d.servers, d.file = strings.TrimSpace(os.Getenv(tool.ServersVariable)), os.Getenv(tool.ConfigVariable)
	}
	return d
}

// apply is tool.Env.Defaults.
func (d defaults) apply(e *tool.Env, line *tool.Line) error {
	if d.servers == "" {
		d.tryLocal(e, line)
		return nil
	}
	p, err := d.fill(e, line)
	if err != nil {
		e.Failed(err.Error())
		e.Errorf("highwater %s: %v", strings.TrimPrefix(e.Name, "kafka-"), err)
		if e.Own {
			return tool.Exit(2) // 1 would be an answer, such as "not safe"
		}
		return tool.Exit(1)
	}
	if p.note != "" {
		e.Errorf("%s", p.note)
	}
	if p.announce {
		cluster := "the cluster"
		if id := clusterID(e.Context, p.props); id != "" {
			cluster = "cluster " + tool.Printable(id)
		}
		e.Errorf("Using %s at %s (%s).", cluster, d.servers, tool.ServersVariable)
	}
	return nil
}

// serversOption returns the option for the servers if the command needs it and lacks it, or "".
func serversOption(line *tool.Line) string {
	options := line.Options(tool.Servers)
	wantsHelp := line.IsEmpty() && !line.Has(tool.NeedsNoArgs)
	namesOwn := line.Has(tool.Servers|tool.Elsewhere) || (line.Has(tool.WordNames) && len(line.Words) > 0)
	if len(options) == 0 || wantsHelp || namesOwn {
		return ""
	}
	return options[0]
}

// tryLocal implements rule 4. If no broker listens, the tool refuses the line as Kafka's does.
func (d defaults) tryLocal(e *tool.Env, line *tool.Line) {
	servers := serversOption(line)
	if servers == "" || !line.Has(tool.TriesLocalhost) || line.Has(tool.Changes) {
		return
	}
	c, err := net.DialTimeout("tcp", d.local, time.Second)
	if err != nil {
		return
	}
	c.Close()
	e.Errorf("%s is missing; using %s", servers, d.local)
	line.Set(servers, d.local)
}

// filled describes a command line after the defaults were added.
type filled struct {
	note     string            // why the default servers are not used
	announce bool              // it may change something through the default servers
	props    []client.Property // with which it connects to them; nil if it doesn't, or if unknown
}

func (d defaults) fill(e *tool.Env, line *tool.Line) (p filled, err error) {
	if named := line.Values(tool.Servers); line.Has(tool.Advises) && !line.Has(tool.Elsewhere) && len(named) == 1 && named[0] != d.servers {
		p.note = fmt.Sprintf("These are not the servers of %s. An advised command for this cluster needs the same connection options.", tool.ServersVariable)
	}
	servers := serversOption(line)
	if servers == "" {
		return p, nil
	}

	props, known := namedProperties(line.Values(tool.ClientFile), line.Values(tool.ClientProperties))
	if key := serversKey(props); key != "" || (line.Has(tool.ServersInFile) && !known) {
		if !line.Has(tool.ServersInFile) {
			p.note = fmt.Sprintf("%s is not used, because the client's properties set %s. Give %s.", tool.ServersVariable, key, servers)
		}
		return p, nil
	}

	const fileOption = "--command-config"
	if d.file != "" && slices.Contains(line.Options(tool.ClientFile), fileOption) && !line.Has(tool.ClientFile|tool.OwnFile) {
		e.DefaultFile = d.file
		inFile, read, err := d.readFile(e, line)
		if err != nil {
			return p, fmt.Errorf("%s: %w", tool.ConfigVariable, err)
		}
		props, known = merged(inFile, props), read
		line.Set(fileOption, d.file)
	}
	line.Set(servers, d.servers)
	mayCommit := !known || line.Has(tool.Group) || client.HasProperty(props, "group.id") || client.HasProperty(props, "enable.auto.commit")
	p.announce = !line.OnlyReads() || (line.Has(tool.MayJoin) && mayCommit)
	if known {
		p.props = client.SetProperty(props, "bootstrap.servers", d.servers)
		if e.Own { // our tools act on a standby itself
			p.props = client.Local(p.props)
		}
	}
	return p, nil
}

// readFile reads the default file. It refuses one that would lead the tool to other servers.
func (d defaults) readFile(e *tool.Env, line *tool.Line) (props []client.Property, read bool, err error) {
	if isStream(d.file) {
		return nil, false, nil
	}
	if _, err := os.ReadFile(d.file); err != nil { // ReadProperties would give only Java's class
		return nil, false, fmt.Errorf("read %s: %w", d.file, cmp.Or(errors.Unwrap(err), err))
	}
	if props, err = e.ReadProperties(d.file); err != nil {
		return nil, false, fmt.Errorf("read %s: %w", d.file, err)
	}
	for _, p := range props {
		otherServers := p.Key == "bootstrap.servers" && line.Has(tool.FileWins) && p.Value != d.servers
		if otherServers || p.Key == "bootstrap.controllers" {
			return nil, false, fmt.Errorf("%s sets %s, which would override %s; remove that key", d.file, p.Key, tool.ServersVariable)
		}
	}
	return props, true, nil
}

// namedProperties returns the client's properties that a command line gives. known is false if a
// file was not read. The tool reports a bad file itself.
func namedProperties(files, pairs []string) (props []client.Property, known bool) {
	known = true
	for _, path := range files {
		if isStream(path) {
			known = false
			continue
		}
		inFile, err := tool.ReadProperties(path)
		props, known = merged(props, inFile), known && err == nil
	}
	for _, pair := range pairs {
		key, value, _ := strings.Cut(pair, "=")
		props = client.SetProperty(props, strings.TrimSpace(key), value)
	}
	return props, known
}

// isStream reports whether reading a file, such as <(command), would leave nothing for the tool.
func isStream(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode()&(fs.ModeNamedPipe|fs.ModeSocket|fs.ModeCharDevice) != 0
}

func merged(props, overrides []client.Property) []client.Property {
	for _, p := range overrides {
		props = client.SetProperty(props, p.Key, p.Value)
	}
	return props
}

// serversKey returns the key with which properties name servers, or "".
func serversKey(props []client.Property) string {
	for _, key := range []string{"bootstrap.servers", "bootstrap.controllers"} {
		if client.HasProperty(props, key) {
			return key
		}
	}
	return ""
}

// clusterID returns the id of the cluster that a client with these properties reaches, or "".
func clusterID(ctx context.Context, props []client.Property) string {
	if props == nil {
		return ""
	}
	a, err := client.NewAdmin(ctx, io.Discard, props)
	if err != nil {
		return "" // the tool reports it
	}
	defer a.Close()
	return a.PeekClusterID(idLimit)
}
