package objstore

// For the tests with package objstoretest, which imports this one.
var (
	CheckContract = checkContract
	Must          = must
)
