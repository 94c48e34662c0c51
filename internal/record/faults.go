package record

// Fault is a reason to refuse records for which Kafka has a metric.
type Fault int

const (
	TooLarge              Fault = iota // counts bytes
	WrongCRC                           // counts batches
	WrongOffsetOrSequence              // counts batches
	MissingKey                         // counts records
)

// FaultCounter counts the faults that Validate finds.
type FaultCounter interface {
	CountFault(f Fault, n int)
}

func (o *Options) count(f Fault, n int) {
	if o.Faults != nil {
		o.Faults.CountFault(f, n)
	}
}
