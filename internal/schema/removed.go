package schema

import "github.com/twmb/franz-go/pkg/kmsg"

// zkResponseShapes has the responses of brokers in ZooKeeper mode to a migrating controller. Kafka
// 4 has no schemas for them, so they aren't generated. Each has only the version that is sent.
var zkResponseShapes = [...]*shape{
	kmsg.LeaderAndISR: {lo: 7, hi: 7, flexible: 4, fields: []shapeField{
		{kind: fixed2, hi: 7}, // error code
		{kind: group, hi: 7, array: true, size: 48, sub: []shapeField{
			{kind: fixed16, hi: 7}, // topic id
			{kind: group, hi: 7, array: true, size: 32, sub: []shapeField{
				{kind: fixed4, hi: 7}, // partition
				{kind: fixed2, hi: 7}, // error code
			}},
		}},
	}},
	kmsg.StopReplica: {lo: 4, hi: 4, flexible: 2, fields: []shapeField{
		{kind: fixed2, hi: 4}, // error code
		{kind: group, hi: 4, array: true, size: 32, sub: []shapeField{
			{kind: text, hi: 4},   // topic
			{kind: fixed4, hi: 4}, // partition
			{kind: fixed2, hi: 4}, // error code
		}},
	}},
	kmsg.UpdateMetadata: {lo: 8, hi: 8, flexible: 6, fields: []shapeField{
		{kind: fixed2, hi: 8}, // error code
	}},
}
