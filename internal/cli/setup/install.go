package setup

// The steps come in an order that any later run can finish:
//
//  1. Stop the package's node, and rename its directory. Its configuration is still there to
//     recognize it by.
//  2. Write the files.
//  3. Format. meta.properties comes last, so an unfinished directory still counts as empty.
//  4. Write the receipt, which says that this host has been a node.
//  5. Start the node.

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/node/format"
	"github.com/highwater/highwater/internal/vfs/osfs"
)

// receipt is what the last installation has put on this host. It is kept apart from the data.
type receipt struct {
	ClusterID string            `json:"clusterId"`
	Host      string            `json:"host"`
	Digests   map[string]string `json:"digests"` // of the folder's files, by name
}

const receiptFile = "installed.json"

// installedFiles has the trust store first, because a running node checks a new key against it.
var installedFiles = []string{trustFile, keystoreFile, configFile}

type installer struct {
	*tool.Env
	machine
	tools    Tool
	patience time.Duration

	folder   string
	identity identity
	receipt  receipt           // the new one
	wasNode  bool              // the old one is for this folder
	changes  map[string][]byte // the files to replace
	source   map[string]string // for each file, the path of the version that will be in force
	config   *config.Broker    // that will be in force
}

func (n *installer) install(folder string) error {
	held, err := lock(n.configDir)
	if err != nil {
		return err
	}
	defer held.Close()
	n.folder = folder
	if err := n.readFolder(); err != nil {
		return err
	}
	p, err := n.planData()
	if err != nil {
		return err
	}
	login, err := n.check(p)
	if err != nil {
		return err
	}
	options, err := n.formatOptions(p, login)
	if err != nil {
		return err
	}
	if p, err = n.retirePackageNode(p); err != nil {
		return err
	}
	if err := n.writeFiles(); err != nil {
		return err
	}
	if err := n.format(p, options); err != nil {
		return err
	}
	if err := writeFile(n.onHost(receiptFile), encodeJSON(n.receipt), caller); err != nil {
		return err
	}
	return n.start()
}

func (n *installer) onHost(name string) string { return filepath.Join(n.configDir, name) }

// readFolder decides which version of each file will be in force.
func (n *installer) readFolder() (err error) {
	found, err := readJSON(filepath.Join(n.folder, identityFile), &n.identity)
	if err != nil {
		return err
	}
	if !found || n.identity.ClusterID == "" {
		return fmt.Errorf("%s has no %s with a cluster's id; give --install the folder that is named after this host", n.folder, identityFile)
	}
	for _, name := range append([]string{n.identity.Host}, n.identity.Witnesses...) {
		if err := checkName(name); err != nil {
			return fmt.Errorf("%s: %w", filepath.Join(n.folder, identityFile), err)
		}
	}
	var old receipt
	if _, err := readJSON(n.onHost(receiptFile), &old); err != nil {
		return err
	}
	n.wasNode = old.ClusterID == n.identity.ClusterID && old.Host == n.identity.Host
	if !n.wasNode {
		old.Digests = nil
	}
	n.receipt = receipt{n.identity.ClusterID, n.identity.Host, map[string]string{}}
	n.changes, n.source = map[string][]byte{}, map[string]string{}
	for _, name := range installedFiles {
		content, err := os.ReadFile(filepath.Join(n.folder, name))
		if err != nil {
			return err
		}
		present, err := readIfExists(n.onHost(name))
		if err != nil {
			return err
		}
		replace, err := versions{folder: digest(content), host: digest(present), installed: old.Digests[name]}.replaces()
		if err != nil {
			return fmt.Errorf("%s: %w", n.onHost(name), err)
		}
		n.receipt.Digests[name], n.source[name] = digest(content), n.onHost(name)
		if replace {
			n.changes[name], n.source[name] = content, filepath.Join(n.folder, name)
		} else if !bytes.Equal(content, present) {
			n.Printf("%s was edited on this host, and stays. To take the folder's, move it away, and repeat this command.\n", n.onHost(name))
		}
	}
	n.config, err = loadConfig(n.source[configFile])
	return err
}

func digest(content []byte) string {
	if content == nil {
		return ""
	}
	return fmt.Sprintf("%x", sha256.Sum256(content))
}

func loadConfig(path string) (*config.Broker, error) {
	c, err := tool.LoadBroker(path)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	for _, dir := range format.Dirs(c) {
		if !filepath.IsAbs(dir) {
			return nil, fmt.Errorf("%s: write the directory %s as an absolute path", path, dir)
		}
	}
	return c, nil
}

// planData looks at the directories of the new configuration, and of the installed one.
func (n *installer) planData() (dataPlan, error) {
	s := survey{clusterID: n.identity.ClusterID, nodeID: n.config.NodeID, metadataDir: n.config.MetadataLogDir, wasNode: n.wasNode}
	wanted := format.Dirs(n.config)
	paths := wanted
	if exists(n.onHost(configFile)) {
		installed, err := loadConfig(n.onHost(configFile))
		if err != nil {
			return dataPlan{}, fmt.Errorf("can't tell where this host has its data: %w. Correct that file, or move it away", err)
		}
		paths = slices.Compact(slices.Sorted(slices.Values(slices.Concat(wanted, format.Dirs(installed)))))
		s.packaged = !slices.ContainsFunc(installed.Listeners, func(e config.Endpoint) bool { return e.Host != "127.0.0.1" }) && installed.IsBroker && installed.IsController
	}
	for _, path := range paths {
		d, err := examine(path)
		if err != nil {
			return dataPlan{}, err
		}
		d.wanted = slices.Contains(wanted, path)
		s.dirs = append(s.dirs, d)
	}
	return s.plan()
}

const metadataLog = "__cluster_metadata-0"

// partitionName also matches a deleted or stray partition.
var partitionName = regexp.MustCompile(`-\d+(\.|$)`)

func examine(path string) (d directory, err error) {
	d.path = path
	entries, err := os.ReadDir(path)
	if errors.Is(err, fs.ErrNotExist) {
		return d, nil
	} else if err != nil {
		return d, err
	}
	for _, entry := range entries {
		switch name := entry.Name(); {
		case name == metadataLog:
			files, err := os.ReadDir(filepath.Join(path, name))
			if err != nil {
				return d, err
			}
			const firstSnapshot = "00000000000000000000-0000000000.checkpoint"
			d.hasData = d.hasData || slices.ContainsFunc(files, func(f fs.DirEntry) bool { return !strings.HasPrefix(f.Name(), firstSnapshot) })
		case entry.Type().IsRegular() || name == "lost+found":
		default:
			d.hasData, d.hasTopics = true, d.hasTopics || partitionName.MatchString(name)
		}
	}
	meta, err := logfile.ReadMeta(osfs.New(""), path)
	if errors.Is(err, fs.ErrNotExist) {
		return d, nil
	} else if err != nil {
		return d, err
	}
	d.clusterID, d.nodeID = cmp.Or(meta.ClusterID, "without an id"), int32(meta.NodeID)
	_, d.inUse, err = tool.LockHolder(filepath.Join(path, logfile.LockFile))
	return d, err
}

// check finds what would keep the node from working, and returns the login for the other nodes.
func (n *installer) check(p dataPlan) (login scrapeLogin, err error) {
	keystore, err := os.ReadFile(n.source[keystoreFile])
	trust, trustErr := os.ReadFile(n.source[trustFile])
	if err := errors.Join(err, trustErr); err != nil {
		return login, err
	}
	if _, err := verifyKeystore(keystore, trust, n.identity.Host, time.Now()); err != nil {
		return login, fmt.Errorf("%s: %w. Check this host's clock, or get a new certificate with highwater init --renew", n.source[keystoreFile], err)
	}
	args := []string{"check", "--json", "--override", "ssl.keystore.location=" + n.source[keystoreFile], "--override", "ssl.truststore.location=" + n.source[trustFile]}
	if len(p.aside) > 0 { // the check would take the package's data for this node's
		empty := n.onHost("no-data")
		args = append(args, "--override", "log.dirs="+empty, "--override", "metadata.log.dir="+empty)
	}
	if out, ok := n.call(n.tools.Config, append(args, "--", n.source[configFile])...); !ok {
		return login, fmt.Errorf("%s has mistakes, so nothing was changed:%s", n.source[configFile], mistakesIn(out))
	}
	users, _ := n.config.Static("highwater.http.users")
	first, _, _ := strings.Cut(users, ",")
	login.user, login.password, _ = strings.Cut(strings.TrimSpace(first), ":")
	login.trust = pool(trust)
	return login, nil
}

// mistakesIn returns a line for each mistake in the JSON of config check, or else all its output.
func mistakesIn(output string) (lines string) {
	var checked struct {
		Files []struct {
			Findings []config.Finding `json:"findings"`
		} `json:"files"`
	}
	if json.Unmarshal([]byte(output), &checked) != nil || len(checked.Files) != 1 {
		return "\n" + output
	}
	for _, f := range checked.Files[0].Findings {
		if isMistake(f) {
			lines += "\n  " + strings.TrimSpace(f.Text+" "+f.Fix)
		}
	}
	return lines
}

// call runs another tool inside this process, so that its arguments are on no command line.
func (n *installer) call(run func(*tool.Env) int, args ...string) (output string, ok bool) {
	var out strings.Builder
	e := *n.Env
	e.Args, e.Stdout, e.Stderr, e.Defaults = args, &out, &out, nil
	status := run(&e)
	return strings.TrimSpace(out.String()), status == 0
}

const begins, joins = "--standalone", "--no-initial-controllers"

// formatOptions decides whether this node begins the cluster.
func (n *installer) formatOptions(p dataPlan, login scrapeLogin) ([]string, error) {
	if !p.newMetadata {
		return []string{joins}, nil
	}
	if n.ask(n.Context, host{Name: n.identity.Host}.address(metricsPort), login).err == nil {
		return nil, fmt.Errorf("the node of %s runs already, but its data is not here. If this is another host, install that host's own folder. Otherwise stop the node", n.identity.Host)
	}
	if !n.identity.Founder {
		return []string{joins}, nil
	}
	if begin, err := n.askWitnesses(p.hasHistory, login); err != nil {
		return nil, err
	} else if !begin {
		n.Println("The cluster exists, so this node joins it. If most controllers have lost their disks, see highwater docs fix/quorum-loss.")
		return []string{joins}, nil
	}
	path := filepath.Join(n.folder, adminPasswordFile)
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	password, err := parsePassword(path, text)
	return []string{begins, "--add-scram", "SCRAM-SHA-512=[name=admin,password=" + password + "]"}, err
}

// askWitnesses asks all of them in each round, so that no answer is old.
func (n *installer) askWitnesses(hasHistory bool, login scrapeLogin) (begin bool, err error) {
	if others := len(n.identity.Witnesses); others > 0 {
		n.Printf("Asking %s whether the cluster exists.\n", tool.Many(others, "other node"))
		n.Flush()
	}
	for deadline := time.Now().Add(n.patience); ; {
		var mu sync.Mutex
		var asking sync.WaitGroup
		answers := map[string]answer{}
		for _, name := range n.identity.Witnesses {
			asking.Go(func() {
				a := n.ask(n.Context, host{Name: name}.address(metricsPort), login)
				mu.Lock()
				defer mu.Unlock()
				answers[name] = a
			})
		}
		asking.Wait()
		begin, err = mayBegin(answers, hasHistory)
		if !errors.Is(err, errSilent) || !time.Now().Before(deadline) {
			return begin, err
		}
		select {
		case <-n.Context.Done():
			return false, n.Stopped()
		case <-time.After(time.Second):
		}
	}
}

// retirePackageNode stops the node that is in the way, and returns the plan for what is left.
func (n *installer) retirePackageNode(p dataPlan) (dataPlan, error) {
	if len(p.aside) == 0 {
		return p, nil
	}
	if err := n.systemctl("stop"); err != nil {
		return p, err
	}
	p, err := n.planData() // it may have got a topic meanwhile
	if err != nil {
		return p, err
	}
	for _, path := range p.aside {
		if d, err := examine(path); err != nil || d.inUse {
			return p, cmp.Or(err, fmt.Errorf("a node that systemd doesn't run uses %s; stop it", path))
		}
		aside := freeName(path + ".initial")
		if err := os.Rename(path, aside); err != nil {
			return p, fmt.Errorf("move the data of the package's own node, which has no topics: %w; empty that directory yourself", err)
		}
		n.Printf("Stopped the package's own node, which had no topics, and moved its data to %s.\n", aside)
	}
	return p, nil
}

func freeName(path string) string {
	name := path
	for i := 2; i < 1000 && exists(name); i++ {
		name = fmt.Sprint(path, "-", i)
	}
	return name
}

func (n *installer) writeFiles() error {
	var written []string
	for _, name := range installedFiles {
		content, changed := n.changes[name]
		if !changed {
			continue
		}
		// A file that no installation has written may be somebody's only copy.
		if old, err := readIfExists(n.onHost(name)); err != nil {
			return err
		} else if old != nil && !n.wasNode {
			if err := writeFile(freeName(n.onHost(name+".initial")), old, caller); err != nil {
				return err
			}
		}
		if err := writeFile(n.onHost(name), content, n.service); err != nil {
			return err
		}
		written = append(written, name)
	}
	if written != nil {
		n.Printf("Installed %s in %s.\n", strings.Join(written, ", "), n.configDir)
	}
	return nil
}

func (n *installer) format(p dataPlan, options []string) error {
	if len(p.format) == 0 {
		return nil
	}
	for _, dir := range p.format {
		if err := cmp.Or(os.MkdirAll(dir, 0o755), os.Chown(dir, n.service.uid, n.service.gid), os.Chmod(dir, 0o750)); err != nil {
			return err
		}
	}
	err := n.asService(func() error {
		args := append([]string{"format", "--cluster-id=" + n.identity.ClusterID, "--config", n.onHost(configFile), "--ignore-formatted"}, options...)
		out, ok := n.call(n.tools.Storage, args...)
		if ok {
			return nil
		}
		// One line of the output has the credential of the administrator.
		return fmt.Errorf("format %s: %s", strings.Join(p.format, ", "), withoutLines(out, "Bootstrap metadata"))
	})
	if err != nil {
		return err
	}
	verb := "joins"
	if options[0] == begins {
		verb = "begins"
	}
	n.Printf("Formatted %s: node %d %s the cluster %s.\n", strings.Join(p.format, ", "), n.config.NodeID, verb, n.identity.ClusterID)
	return nil
}

func withoutLines(text, prefix string) string {
	return strings.Join(slices.DeleteFunc(strings.Split(text, "\n"), func(line string) bool { return strings.HasPrefix(line, prefix) }), "\n")
}

// start doesn't wait, because no node is ready before the founder runs. It never restarts a node:
// a loop over all hosts would stop the cluster.
func (n *installer) start() error {
	d, err := examine(n.config.MetadataLogDir)
	if err != nil {
		return err
	}
	if d.inUse {
		if n.changes[configFile] != nil {
			n.Printf("Node %d runs with its old configuration. Restart it when that is safe: see highwater help roll.\n", n.config.NodeID)
		} else {
			n.Printf("Node %d runs, and needs no restart for a new certificate.\n", n.config.NodeID)
		}
		return nil
	}
	if err := n.systemctl("enable", "--now", "--no-block"); err != nil {
		return err
	}
	n.Printf("Node %d is starting. To see its log: journalctl -u highwater\n", n.config.NodeID)
	return nil
}
