// Package groups implements the tools that list, describe and delete groups and set their offsets:
// groups, consumer-groups, share-groups and streams-groups.
//
// Start reading at RunConsumerGroups; the other tools build on its parts. Goroutines belong to the
// admin client and end with it.
package groups
