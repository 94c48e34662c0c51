package node

import (
	"context"
	"crypto/rand"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/observe/logging"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/transport/peer"
	"github.com/highwater/highwater/internal/zookeeper/migration"
	"github.com/highwater/highwater/internal/zookeeper/migrationloop"
	"github.com/highwater/highwater/internal/zookeeper/zkbroker"
	"github.com/highwater/highwater/internal/zookeeper/zkclient"
	"github.com/highwater/highwater/internal/zookeeper/zktree"
)

// migrationSide holds the parts of a controller that takes a cluster over from ZooKeeper.
type migrationSide struct {
	*migrationloop.Loop
	zooKeeper *zkclient.Client
}

// migrationTimeout limits a request to a broker in ZooKeeper mode. The first one makes it open or
// change all its partitions. The value is a guess.
const migrationTimeout = 2 * time.Minute

func migrationSettings(c *config.Broker) (zkclient.Options, *zktree.Passwords, error) {
	var passwords *zktree.Passwords
	o, err := zkclient.OptionsOf(c.StaticMap())
	if err == nil {
		passwords, err = zktree.PasswordsOf(c.StaticMap())
	}
	if err != nil {
		return o, nil, &StartError{Class: config.ConfigException, Text: err.Error(), Hint: "Use the brokers' settings for ZooKeeper.", Err: err}
	}
	passwords.Random = func(b []byte) { rand.Read(b) }
	return o, passwords, nil
}

func (n *Node) startMigration(context.Context) error {
	o, passwords, err := migrationSettings(n.static)
	if err != nil {
		return err
	}
	log := logging.Named(n.log, logging.Migration)
	for _, key := range zkclient.UnknownKeys(n.static.StaticMap()) {
		log.Warn("ignored unknown config key", "key", key)
	}
	client := zkclient.New(o, log)
	loop := migrationloop.Start(migrationloop.Options{
		Driver: migration.Options{NodeID: n.id, ClusterID: n.dirs.identity.clusterID, Listener: n.static.InterBrokerListener, Passwords: passwords, Voters: n.voterIDs},
		Controller: func(epoch kafka.LeaderEpoch, job *migration.Job, done func(migration.Outcome)) {
			n.control.loop.Migrate(epoch, job, done)
		},
		Send: func(r *zkbroker.Request, done func(kmsg.Response, error)) {
			brokers, to, version := n.peers.clients[forMigration], peer.Endpoint{Host: r.To.Host, Port: r.To.Port}, r.Body.GetVersion()
			if r.First {
				brokers.HangUp(to)
			}
			brokers.SendVersion(to, r.Body, peer.Range{Min: version, Max: version}, migrationTimeout, done)
		},
		ZooKeeper: client, Log: log,
	})
	n.migration = &migrationSide{loop, client}
	n.appliers[stageMigration] = func(u *update) {
		if state := u.image.ZkMigration(); u.old.MetadataVersion() == 0 && u.image.MetadataVersion() != 0 && !state.Running() {
			log.Warn("zookeeper.metadata.migration.enable has no effect; remove it", "step", n.migrationStatus().Step)
		}
		loop.SetImage(u.image)
	}
	return nil
}

func (n *Node) stopMigration(context.Context) error {
	n.migration.Close()
	n.migration.zooKeeper.Close()
	return nil
}

// migrationStatus returns a controller's view of the migration, also if it takes no part in one.
func (n *Node) migrationStatus() migration.Status {
	if n.migration != nil {
		if s := n.migration.Status(); s != nil {
			return *s
		}
	}
	s, image := n.quorum.Status(), n.Image()
	return migration.Describe(image, n.id, n.migration == nil && s.Role == raft.Leader && image.Provenance().Epoch == s.Epoch)
}

// watchRegistration returns a done that also passes the answer to a broker's registration to the
// migration.
func (m *migrationSide) watchRegistration(req kmsg.Request, done func(kmsg.Response, error)) func(kmsg.Response, error) {
	q, ok := req.(*kmsg.BrokerRegistrationRequest)
	if m == nil || !ok {
		return done
	}
	return func(resp kmsg.Response, err error) {
		if r, ok := resp.(*kmsg.BrokerRegistrationResponse); ok {
			m.Registered(q, r.ErrorCode)
		}
		done(resp, err)
	}
}
