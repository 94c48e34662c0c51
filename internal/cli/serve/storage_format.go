package serve

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/node/format"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/vfs"
)

// storageFormatter formats a node's directories like Kafka's formatter, with the same messages.
type storageFormatter struct {
	fs  vfs.FS
	now time.Time
	out io.Writer

	nodeID          int32
	clusterID       string
	dirs            []string // sorted
	metadataDir     string
	writeSnapshot   bool // the node is a controller
	ignoreFormatted bool
	unstable        bool             // also allow levels that aren't production-ready
	release         metadata.Version // 0 means defaultRelease
	defaultRelease  metadata.Version // 0 means the latest production release
	features        []metadata.FeatureSetting
	dynamicQuorum   bool             // controller.quorum.voters is empty
	voters          []metadata.Voter // the initial voters of a dynamic quorum, if specified
	scram           []string
}

// run formats the directories. Most errors are terse; the others are exceptions that Kafka's tool
// doesn't handle either.
func (f *storageFormatter) run() error {
	if f.nodeID < 0 {
		return &client.JavaError{Class: "java.lang.RuntimeException", Text: "You must specify a valid non-negative node ID."}
	}
	if err := f.effectiveRelease(); err != nil {
		return err
	}
	kraft, err := f.effectiveFeatures()
	if err != nil {
		return err
	}
	o := metadata.BootstrapOptions{Version: f.release, Features: f.features}
	if len(f.scram) > 0 {
		if !f.release.Facts().ScramSupported {
			return tool.Tersef("SCRAM is only supported in metadata.version %s or later.", firstScramVersion())
		}
		if o.Scram, err = parseScrams(f.scram); err != nil {
			return err
		}
	}
	return f.format(metadata.Bootstrap(o), kraft)
}

func firstScramVersion() metadata.Version {
	for _, v := range metadata.Versions() {
		if v.Facts().ScramSupported {
			return v
		}
	}
	return 0
}

func (f *storageFormatter) effectiveRelease() error {
	for _, s := range f.features {
		if s.Name != metadata.MetadataVersionFeature {
			continue
		}
		if f.release != 0 {
			return tool.Terse("Use --release-version instead of --feature metadata.version=X to avoid ambiguity.")
		}
		v := metadata.Version(s.Level)
		if !v.Known() {
			return client.IllegalArgument(fmt.Sprintf("No MetadataVersion with feature level %d. Valid feature levels are from %d to %d.",
				s.Level, metadata.MinVersion, metadata.LatestVersion))
		}
		f.release = v
	}
	f.release = cmp.Or(f.release, f.defaultRelease)
	if f.release == 0 {
		f.release = metadata.LatestProductionVersion
		if f.unstable {
			f.release = metadata.LatestVersion
		}
	}
	if !f.unstable && !f.release.Facts().Production {
		return tool.Tersef("metadata.version %s is not yet stable.", f.release)
	}
	return nil
}

// effectiveFeatures checks that the requested feature levels are compatible and returns the level
// of kraft.version.
func (f *storageFormatter) effectiveFeatures() (kraft int16, err error) {
	names := slices.Sorted(slices.Values(metadata.FeatureNames()))
	levels := make(map[string]int16)
	for _, s := range slices.SortedFunc(slices.Values(f.features), func(a, b metadata.FeatureSetting) int { return strings.Compare(a.Name, b.Name) }) {
		if s.Name != metadata.MetadataVersionFeature && !slices.Contains(names, s.Name) {
			return 0, tool.Tersef("Unsupported feature: %s. Supported features are: %s", s.Name, strings.Join(names, ", "))
		}
		levels[s.Name] = s.Level
	}
	kraft, asked := levels[metadata.KRaftVersionFeature]
	switch {
	case asked && kraft == 0 && f.dynamicQuorum:
		return 0, tool.Terse("Cannot set kraft.version to 0 if controller.quorum.voters is empty and one of the flags --standalone, " +
			"--initial-controllers, or --no-initial-controllers is used. For dynamic controllers support, try removing the --feature flag for kraft.version.")
	case asked && kraft != 0 && !f.dynamicQuorum:
		return 0, tool.Tersef("Cannot set kraft.version to %d unless controller.quorum.voters is empty and one of the flags --standalone, "+
			"--initial-controllers, or --no-initial-controllers is used. For dynamic controllers support, try using one of --standalone, "+
			"--initial-controllers, or --no-initial-controllers and removing controller.quorum.voters.", kraft)
	case !asked && f.dynamicQuorum:
		kraft = 1
	}
	levels[metadata.KRaftVersionFeature] = kraft
	levels[metadata.MetadataVersionFeature] = int16(f.release)
	for _, name := range names {
		if _, ok := levels[name]; !ok {
			levels[name] = metadata.DefaultLevel(name, f.release)
		}
	}
	for _, name := range names {
		level := levels[name]
		known := slices.ContainsFunc(metadata.LevelsOf(name), func(l metadata.FeatureLevel) bool { return l.Level == level && (l.Production || f.unstable) })
		if !known {
			return 0, client.IllegalArgument(fmt.Sprintf("No feature:%s with feature level %d", name, level))
		}
		if err := metadata.CheckDependencies(name, level, func(other string) int16 { return levels[other] }); err != nil {
			return 0, client.IllegalArgument(err.Error())
		}
	}
	return kraft, nil
}

// format determines which directories are already formatted and formats the others.
func (f *storageFormatter) format(records []schema.Record, kraft int16) error {
	var empty, there, unreadable []string
	for _, dir := range f.dirs {
		m, err := logfile.ReadMeta(f.fs, dir)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			empty = append(empty, dir)
		case err != nil && isCorrupt(err):
			return &client.JavaError{Class: "java.lang.RuntimeException", Text: err.Error()}
		case err != nil:
			fmt.Fprintf(f.out, "I/O error trying to read log directory %s. Ignoring...\n", dir)
			unreadable = append(unreadable, dir)
		default:
			there = append(there, dir)
			name := dir + "/meta.properties"
			if m.ClusterID != f.clusterID {
				return &client.JavaError{Class: "java.lang.RuntimeException",
					Text: fmt.Sprintf("Invalid cluster.id in: %s. Expected %s, but read %s", name, f.clusterID, m.ClusterID)}
			}
			if m.NodeID != kafka.BrokerID(f.nodeID) {
				return &client.JavaError{Class: "java.lang.RuntimeException",
					Text: fmt.Sprintf("Stored node id %d doesn't match previous node id %d in %s. If you moved your data, make sure your configured node id matches. "+
						"If you intend to create a new node, you should remove all data in your data directories.", m.NodeID, f.nodeID, name)}
			}
		}
	}
	switch {
	case len(there) > 0 && !f.ignoreFormatted:
		// Start scripts ignore this error, so it must not hide a wrong cluster id or node id.
		return tool.Tersef("Log directory %s is already formatted. Use --ignore-formatted to ignore this directory and format the others.", there[0])
	case slices.Contains(unreadable, f.metadataDir):
		return &client.JavaError{Class: "java.lang.RuntimeException",
			Text: fmt.Sprintf("Encountered I/O error in metadata log directory %s. Cannot continue.", f.metadataDir)}
	case len(empty) == 0 && len(there) == 0:
		return tool.Terse("No available log directories to format.")
	case len(empty) == 0:
		fmt.Fprintln(f.out, "All of the log directories are already formatted.")
		return nil
	}
	fmt.Fprintf(f.out, "Bootstrap metadata: %s\n", showBootstrap(records, f.release))
	for _, dir := range empty {
		fmt.Fprintf(f.out, "Formatting %s %s with metadata.version %s.\n", f.kindOf(dir), dir, f.release)
		if err := f.fs.MkdirAll(dir); err != nil {
			return fmt.Errorf("create directory %s: %w", dir, err)
		}
		if dir == f.metadataDir && f.writeSnapshot {
			if err := format.WriteBootstrap(f.fs, dir, f.now, records, kraft, f.voters); err != nil {
				return err
			}
		}
		m := logfile.Meta{Version: 1, ClusterID: f.clusterID, NodeID: kafka.BrokerID(f.nodeID), DirectoryID: f.directoryID(dir)}
		if err := logfile.WriteMetaDated(f.fs, dir, m, f.now); err != nil {
			return &client.JavaError{Class: "java.lang.RuntimeException", Text: fmt.Sprintf("Error while writing meta.properties file %s: %v", dir, err)}
		}
	}
	return nil
}

func isCorrupt(err error) bool {
	var p *fs.PathError
	return !errors.As(err, &p)
}

func (f *storageFormatter) self() *metadata.Voter {
	for i := range f.voters {
		if f.voters[i].ID == f.nodeID {
			return &f.voters[i]
		}
	}
	return nil
}

// directoryID returns the id for a new directory. If this node is one of the initial voters, its
// metadata directory gets the id specified for that voter. All other directories get a random id.
func (f *storageFormatter) directoryID(dir string) kafka.DirectoryID {
	if v := f.self(); v != nil && dir == f.metadataDir {
		return v.DirectoryID
	}
	return client.RandomUUID()
}

func (f *storageFormatter) kindOf(dir string) string {
	switch {
	case dir != f.metadataDir:
		return "data directory"
	case len(f.voters) == 0:
		return "metadata directory"
	case f.self() == nil:
		return "dynamic metadata directory"
	}
	return "dynamic metadata voter directory"
}

// showBootstrap formats the records like Java's toString, but without SCRAM keys. With those, a
// reader of the output could try passwords offline, and pose as a broker.
func showBootstrap(records []schema.Record, v metadata.Version) string {
	var parts []string
	for _, r := range records {
		text := ""
		switch r := r.(type) {
		case *schema.FeatureLevelRecord:
			text = fmt.Sprintf("FeatureLevelRecord(name='%s', featureLevel=%d)", r.Name, r.FeatureLevel)
		case *schema.UserScramCredentialRecord:
			text = fmt.Sprintf("UserScramCredentialRecord(name='%s', mechanism=%d, salt=[hidden], storedKey=[hidden], serverKey=[hidden], iterations=%d)",
				r.Name, r.Mechanism, r.Iterations)
		}
		parts = append(parts, "ApiMessageAndVersion("+text+" at version 0)")
	}
	return fmt.Sprintf("BootstrapMetadata(records=[%s], metadataVersionLevel=%d, source=format command)", strings.Join(parts, ", "), v)
}

// parseVoters parses a comma-separated list of id@host:port:directory.
func parseVoters(text, listener string) ([]metadata.Voter, error) {
	var out []metadata.Voter
	for _, s := range strings.Split(text, ",") {
		s = strings.TrimSpace(s)
		if s == "" {
			continue
		}
		v, err := parseVoter(s, listener)
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(out, func(o metadata.Voter) bool { return o.ID == v.ID }) {
			return nil, client.IllegalArgument(fmt.Sprintf("Node id %d was specified more than once.", v.ID))
		}
		out = append(out, v)
	}
	if len(out) == 0 {
		return nil, client.IllegalArgument("No voters given.")
	}
	return out, nil
}

func parseVoter(s, listener string) (v metadata.Voter, err error) {
	fail := func(format string, args ...any) (metadata.Voter, error) {
		return v, client.IllegalArgument(fmt.Sprintf(format, args...))
	}
	id, rest, ok := strings.Cut(s, "@")
	switch {
	case !ok:
		return fail("No @ found in dynamic voter string.")
	case id == "":
		return fail("Invalid @ at beginning of dynamic voter string.")
	}
	n, err := strconv.ParseInt(id, 10, 32)
	switch {
	case err != nil:
		return fail("Failed to parse node id in dynamic voter string.")
	case n < 0:
		return fail("Invalid negative node id %d in dynamic voter string.", n)
	case rest == "":
		return fail("No hostname found after node id.")
	}
	var host string
	if strings.HasPrefix(rest, "[") {
		end := strings.Index(rest, "]")
		if end < 0 {
			return fail("Hostname began with left bracket, but no right bracket was found.")
		}
		host, rest = rest[1:end], rest[end+1:]
	} else {
		end := strings.Index(rest, ":")
		if end < 0 {
			return fail("No colon following hostname could be found.")
		}
		host, rest = rest[:end], rest[end:]
	}
	if !strings.HasPrefix(rest, ":") {
		return fail("Port section must start with a colon.")
	}
	port, dir, ok := strings.Cut(rest[1:], ":")
	if !ok {
		return fail("No colon following port could be found.")
	}
	p, err := strconv.ParseInt(port, 10, 32)
	switch {
	case err != nil:
		return fail("Failed to parse port in dynamic voter string.")
	case p < 0 || p > 65535:
		return fail("Invalid port %d in dynamic voter string.", p)
	}
	u, err := kafka.ParseUUID(dir)
	if err != nil {
		return fail("Failed to parse directory ID in dynamic voter string.")
	}
	return metadata.Voter{ID: int32(n), DirectoryID: u, Endpoints: []metadata.Endpoint{{Name: listener, Host: host, Port: uint16(p)}}}, nil
}
