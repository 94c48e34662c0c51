package migrate

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/zookeeper/zktree"
)

// askBroker sends a request to a broker in ZooKeeper mode, on the inter-broker listener.
func (c *command) askBroker(b zktree.Broker, req kmsg.Request) (kmsg.Response, error) {
	address, ok := b.Address(c.file.InterBrokerListener)
	if !ok {
		return nil, fmt.Errorf("it has no listener %s, only %v; set inter.broker.listener.name in %s to the brokers' value", c.file.InterBrokerListener, b.Endpoints, c.path)
	}
	to, err := parseAddress(address)
	if err != nil {
		return nil, err
	}
	return c.brokers.Request(c.Env.Context, to, req)
}

// migrates reports whether a broker is in migration mode. The question needs no permission.
func (c *command) migrates(b zktree.Broker) (bool, error) {
	req := kmsg.NewPtrApiVersionsRequest()
	req.ClientSoftwareName, req.ClientSoftwareVersion = "highwater", kafka.Release
	resp, err := c.askBroker(b, req)
	if err != nil {
		return false, err
	}
	return resp.(*kmsg.ApiVersionsResponse).ZkMigrationReady, nil
}

// settings contains a broker's settings that have a value, by key. That of a password is "".
type settings map[string]string

func (s settings) has(key string) bool {
	_, ok := s[key]
	return ok
}

// settingsOf returns all settings, and those that come from the broker's file. The copy doesn't
// bring these to the controllers.
func (c *command) settingsOf(b zktree.Broker) (s, inFile settings, err error) {
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: fmt.Sprint(b.ID)}}
	resp, err := c.askBroker(b, req)
	if err != nil {
		return nil, nil, err
	}
	s, inFile = settings{}, settings{}
	for _, r := range resp.(*kmsg.DescribeConfigsResponse).Resources {
		if err := kerr.ForCode(r.ErrorCode); err != nil {
			return nil, nil, err
		}
		for _, e := range r.Configs {
			if e.Value != nil && *e.Value != "" {
				s[e.Name] = *e.Value
			} else if e.IsSensitive && e.Source != kmsg.ConfigSourceDefaultConfig {
				s[e.Name] = ""
			}
			if s.has(e.Name) && e.Source == kmsg.ConfigSourceStaticBrokerConfig {
				inFile[e.Name] = s[e.Name]
			}
		}
	}
	return s, inFile, nil
}

// follows returns an error unless a broker takes the given one for the controller.
//
// A broker that still follows KRaft names a random live broker, so one answer proves nothing. The
// pauses leave it time to learn the news even if it knows only one live broker.
func (c *command) follows(b zktree.Broker, controller kafka.BrokerID) error {
	const answers = 20 // with two brokers, chance wins once in a million times
	for range answers {
		req := kmsg.NewPtrMetadataRequest()
		req.Topics = []kmsg.MetadataRequestTopic{}
		resp, err := c.askBroker(b, req)
		if err != nil {
			return err
		}
		if kafka.BrokerID(resp.(*kmsg.MetadataResponse).ControllerID) != controller {
			return fmt.Errorf("it has not heard from broker %d yet", controller)
		}
		if err := c.sleep(pollInterval / 5); err != nil {
			return err
		}
	}
	return nil
}
