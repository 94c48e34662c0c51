package setup

// A first run writes .unfinished, the authority and the passwords, and then cluster.json. Until
// that exists, no folder depends on those secrets, and the next run begins again. From then on, no
// run replaces them, and a run writes only the files that are missing. The exceptions are:
//
//   - cluster.json and the founder's node.json, which list the hosts. They come before a new host's
//     folder, so that the founder knows of every node that can exist.
//   - node.pem and the copies of ca.pem, with --renew.

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/deploy/prometheus"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/metadata/topicrules"
)

const unfinishedFile = ".unfinished"

// request is a command line with --out.
type request struct {
	controllers, brokers []string
	dir                  string
	renew                bool
	caCert, caKey        string
}

// writer collects the files of a run, so that a mistake changes nothing.
type writer struct {
	request
	now     time.Time
	cluster cluster
	added   []host // by this run
	isFirst bool
	files   []file // in the order in which they are written

	authority *authority // nil until a certificate is needed
	expires   time.Time  // of the new certificates
	states    [][]string // a row of the report for each host
}

type file struct {
	name    string // in the cluster's directory
	content []byte
}

func (r request) write(e *tool.Env, now time.Time) error {
	named, founder, err := parseHosts(r.controllers, r.brokers)
	if err != nil {
		return err
	}
	isNew := !exists(r.dir)
	if err := os.MkdirAll(r.dir, 0o700); err != nil {
		return err
	}
	held, err := lock(r.dir)
	if err != nil {
		return err
	}
	defer held.Close()
	if isNew {
		defer os.Remove(r.dir) // this only succeeds if a mistake has left it empty
	}
	w := &writer{request: r, now: now}
	if err := w.load(named, founder); err != nil {
		return err
	}
	if err := w.plan(named); err != nil {
		return err
	}
	if err := w.commit(); err != nil {
		return err
	}
	w.report(e)
	return nil
}

func (w *writer) path(name string) string { return filepath.Join(w.dir, name) }

// load reads the cluster and adds the new hosts, or begins a cluster.
func (w *writer) load(named []host, founder string) error {
	var old cluster
	found, err := readJSON(w.path(clusterFile), &old)
	if err != nil {
		return err
	}
	if !found {
		return w.begin(named, founder)
	}
	if err := old.check(); err != nil {
		return fmt.Errorf("%s: %w", w.path(clusterFile), err)
	}
	if w.cluster, err = old.with(named); err != nil {
		return err
	}
	w.added = w.cluster.Hosts[len(old.Hosts):]
	if w.caCert != "" {
		return w.loadAuthority()
	}
	return nil
}

func (w *writer) begin(named []host, founder string) (err error) {
	entries, err := os.ReadDir(w.dir)
	if err != nil {
		return err
	}
	if len(entries) > 0 && !exists(w.path(unfinishedFile)) {
		return fmt.Errorf("%s has files, but no %s; give --out a new directory, or restore that file", w.dir, clusterFile)
	}
	if w.cluster, err = newCluster(client.RandomUUID().String(), founder, named); err != nil {
		return err
	}
	w.isFirst, w.added = true, w.cluster.Hosts
	if w.caCert == "" {
		certificate, key, err := newAuthority(w.cluster.ID, w.now)
		if err != nil {
			return err
		}
		w.replace(caKeyFile, key)
		w.replace(trustFile, certificate)
	} else {
		if err := w.loadAuthority(); err != nil {
			return err
		}
		w.replace(trustFile, encodeCertificates(w.authority.all...))
	}
	w.replace(adminPasswordFile, []byte(rand.Text()+"\n"))
	w.replace(prometheusDir+"/"+scrapePasswordFile, []byte(rand.Text()+"\n"))
	return nil
}

func (w *writer) loadAuthority() (err error) {
	certName, keyName, read := w.caCert, w.caKey, os.ReadFile
	if certName == "" {
		certName, keyName, read = trustFile, caKeyFile, w.read
	}
	certificates, err := read(certName)
	if err != nil {
		return err
	}
	key, err := read(keyName)
	if errors.Is(err, fs.ErrNotExist) && w.caCert == "" {
		return fmt.Errorf("%s is missing; name the cluster's authority with --ca-cert and --ca-key", w.path(caKeyFile))
	} else if err != nil {
		return err
	}
	if w.authority, err = parseAuthority(certificates, key); err != nil {
		return fmt.Errorf("the authority of %s and %s: %w", certName, keyName, err)
	}
	return nil
}

// plan adds the files of the hosts that the command names, and of those that have a folder. So a
// host whose folder was deleted stays away.
func (w *writer) plan(named []host) error {
	if len(w.added) > 0 {
		w.replace(clusterFile, encodeJSON(w.cluster))
	}
	trust, err := w.read(trustFile)
	if err != nil {
		return err
	}
	authorities, err := parseCertificates(trust)
	if err != nil {
		return fmt.Errorf("%s: %w", w.path(trustFile), err)
	}
	trust = encodeCertificates(authorities...) // a key in that file must not reach the hosts
	isFounder := func(h host) bool { return h.Name == w.cluster.Founder }
	var others, founder []host
	for _, h := range w.cluster.Hosts {
		switch {
		case indexOf(named, h.Name) < 0 && !exists(w.path(h.Name)):
		case isFounder(h):
			founder = append(founder, h)
			w.replace(h.Name+"/"+identityFile, encodeJSON(w.cluster.identityOf(h)))
		default:
			others = append(others, h)
		}
	}
	for _, h := range append(others, founder...) { // the order of the installation
		if err := w.planHost(h, trust); err != nil {
			return err
		}
	}
	if !exists(w.path(adminFile)) {
		password, err := w.password(adminPasswordFile)
		trustPath, absErr := filepath.Abs(w.path(trustFile))
		if err := errors.Join(err, absErr); err != nil {
			return err
		}
		w.add(adminFile, adminProperties(trustPath, password))
	}
	w.add(prometheusDir+"/prometheus.yml", []byte(prometheusConfig))
	w.add(prometheusDir+"/alerts.yaml", prometheus.Alerts)
	w.copyTrust(prometheusDir, trust)
	return nil
}

func (w *writer) planHost(h host, trust []byte) error {
	in := func(name string) string { return h.Name + "/" + name }
	state := "unchanged"
	if !exists(w.path(in(configFile))) {
		password, err := w.password(prometheusDir + "/" + scrapePasswordFile)
		if err != nil {
			return err
		}
		text := w.cluster.serverProperties(h, password)
		if err := checkProperties(h, text); err != nil {
			return err
		}
		state = "new"
		w.add(prometheusDir+"/targets/"+h.Name+".json", prometheusTarget(h))
		w.add(in(configFile), text)
	}
	if h.Name != w.cluster.Founder {
		w.add(in(identityFile), encodeJSON(w.cluster.identityOf(h)))
	} else if !exists(w.path(in(adminPasswordFile))) {
		password, err := w.password(adminPasswordFile)
		if err != nil {
			return err
		}
		w.add(in(adminPasswordFile), []byte(password+"\n"))
	}
	w.copyTrust(h.Name, trust)
	if w.renew || !exists(w.path(in(keystoreFile))) {
		keystore, err := w.issue(h, trust)
		if err != nil {
			return err
		}
		w.replace(in(keystoreFile), keystore)
		if state != "new" {
			state = "renewed"
		}
	}
	w.states = append(w.states, []string{h.Name, fmt.Sprint(h.ID), h.roles(","), tool.Printable(cmp.Or(h.Rack, "-")), state})
	return nil
}

func (w *writer) issue(h host, trust []byte) (keystore []byte, err error) {
	if w.authority == nil {
		if err := w.loadAuthority(); err != nil {
			return nil, err
		}
	}
	if keystore, err = w.authority.issue(w.cluster.subject(), h.Name, w.now); err == nil {
		w.expires, err = verifyKeystore(keystore, trust, h.Name, w.now)
	}
	if err != nil {
		return nil, fmt.Errorf("nodes that trust %s would refuse a certificate for %s: %w. To change the authority, see highwater docs operations/security/rotate",
			w.path(trustFile), h.Name, err)
	}
	return keystore, nil
}

func (w *writer) copyTrust(folder string, trust []byte) {
	if w.renew {
		w.replace(folder+"/"+trustFile, trust)
	} else {
		w.add(folder+"/"+trustFile, trust)
	}
}

// add plans a file, unless it exists.
func (w *writer) add(name string, content []byte) {
	if !exists(w.path(name)) {
		w.files = append(w.files, file{name, content})
	}
}

// replace plans a file, unless it has that content.
func (w *writer) replace(name string, content []byte) {
	if old, err := os.ReadFile(w.path(name)); err != nil || !bytes.Equal(old, content) {
		w.files = append(w.files, file{name, content})
	}
}

// read returns a file as it will be after this run.
func (w *writer) read(name string) ([]byte, error) {
	if i := slices.IndexFunc(w.files, func(f file) bool { return f.name == name }); i >= 0 {
		return w.files[i].content, nil
	}
	return os.ReadFile(w.path(name))
}

func (w *writer) password(name string) (string, error) {
	text, err := w.read(name)
	if err != nil {
		return "", err
	}
	return parsePassword(w.path(name), text)
}

// plainPassword needs no escapes in a JAAS entry, a list of users or a value of --add-scram.
var plainPassword = regexp.MustCompile(`^[\w.+/=-]+$`)

func parsePassword(path string, text []byte) (string, error) {
	password := strings.TrimSpace(string(withoutBOM(text)))
	if !plainPassword.MatchString(password) {
		return "", fmt.Errorf("%s must have one password of ASCII letters, digits and ._+/=-", path)
	}
	return password, nil
}

func (w *writer) commit() error {
	if w.isFirst {
		if err := errors.Join(os.Chmod(w.dir, 0o700), os.WriteFile(w.path(unfinishedFile), nil, 0o600)); err != nil {
			return err
		}
	}
	for _, f := range w.files {
		if err := os.MkdirAll(filepath.Dir(w.path(f.name)), 0o700); err != nil {
			return err
		}
		if err := writeFile(w.path(f.name), f.content, caller); err != nil {
			return err
		}
	}
	return os.RemoveAll(w.path(unfinishedFile))
}

func (w *writer) report(e *tool.Env) {
	tool.PrintTable(e, []string{"HOST", "NODE", "ROLES", "RACK", "FOLDER"}, w.states)
	e.Println()
	if len(w.files) == 0 {
		e.Printf("%s has all of this already.\n", w.dir)
		return
	}
	if !w.expires.IsZero() {
		e.Printf("The new certificates expire on %s.\n", w.expires.Format(time.DateOnly))
	}
	if !w.isFirst {
		e.Println("Install each new or renewed folder on its host: sudo highwater init --install FOLDER")
		w.reportGrowth(e)
		return
	}
	e.Printf("Keep %s safe: its keys and passwords make a super user.\n", w.dir)
	e.Printf("Install each folder on its host, that of %s last: sudo highwater init --install FOLDER\n", w.cluster.Founder)
	admin, _ := filepath.Abs(w.path(adminFile)) // plan has done the same
	e.Printf("Then connect:\n  export %s=%s\n  export %s=%s\n", tool.ServersVariable, tool.ShellWord(w.cluster.servers()), tool.ConfigVariable, tool.ShellWord(admin))
}

// reportGrowth names what the new hosts need in the files that this run has left alone.
func (w *writer) reportGrowth(e *tool.Env) {
	if len(w.added) == 0 {
		return
	}
	e.Printf("First repeat your own edits of %s there. Give Prometheus the new files in %s.\n", configFile, w.path(prometheusDir+"/targets"))
	if slices.ContainsFunc(w.added, func(h host) bool { return h.Controller }) {
		e.Printf("Put this line into the older folders, and install them again:\n  controller.quorum.bootstrap.servers=%s\n", w.cluster.controllers())
	}
	if n := replicasFor(w.cluster.Hosts); n > w.cluster.Replicas && replicasFor(w.added) > 0 {
		e.Printf("The brokers now allow %d replicas. When they run, raise the rules' minimums:\n", n)
		e.Printf("  highwater configs --alter --broker-defaults --add-config %s=%d,%s=%d\n", topicrules.MinReplicasKey, n, topicrules.MinISRKey, inSync(n))
		e.Println("Existing topics, also the internal ones, keep their replicas: see highwater docs operations/maintenance/one-to-three")
	}
}
