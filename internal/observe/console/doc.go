// Package console serves the web console: its files, and the data that its pages ask for.
//
// The console is a Kafka client. It connects with the identity of its user, so the brokers' ACLs
// decide what the user sees and does. It has no rights of its own. A login counts only on a
// connection whose broker has verified it. If the brokers have no logins, records and changes need
// the Token.
//
// A page opens one stream of server-sent events, which repeats a view of the cluster. A stream owns
// its connections, and all work happens in its request. A closed console costs nothing.
//
// The pages' source is in the folder web. Start reading at Console.Serve, then login.go and
// watch.go.
//
// # Names in the log
//
// The node's log calls a user by the name that a broker has verified. That is the SASL user, or the
// certificate's subject before any mapping rules. For an OAuth token, the console tries the token's
// claims one by one, until a broker confirms one as the user's name. The broker counts each miss as
// a failed login. If no claim matches, the log says "a token's owner".
//
// # Bounds
//
// After 20 logins in a row, a node takes five a second, and the others wait. It works on 16 at
// once, 4 of them from one address, and more get status 429. Users who are logged in are not
// affected. A login may have 64 KB, with 10 certificates. Its key may be encrypted with 100,000
// iterations, or with OpenSSL's default for scrypt.
//
// A page refreshes every 2 s, plus 2 ms for each partition or row that it reads. Live records come
// about every second. A hidden page costs nothing. The console looks for a record's marker only
// within one fetch, so the outcome of a record behind an open transaction can be unknown.
//
// # Changes
//
// A dialog keeps its preview up to date. A reset of a group changes nothing if a commit has moved
// since the preview. The preview for retention.bytes is an estimate, which needs Describe on the
// cluster, and a topic without tiered storage. A written record goes to the partition that Java's
// client chooses for its key, unless the user names one.
package console
