// One client that writes or reads a topic as fast as it can.
package main

import (
	"context"
	"flag"
	"runtime/debug"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

var (
	topic   = flag.String("topic", "", "produce, consume: the topic")
	records = flag.Int("records", 0, "produce, consume: the number of records")
	size    = flag.Int("size", 100, "produce: the bytes per record")
)

const bufferedBytes = 8 << 20 // Enough for five full batches in flight.

func measureRate(transfer func()) {
	// The client shares the cores with the broker, so it spends memory to save CPU time.
	debug.SetGCPercent(400)
	begin := time.Now()
	transfer()
	report(map[string]any{"rate": float64(*records) / time.Since(begin).Seconds()})
}

func produceAll() {
	client := newClient(kgo.ProducerLinger(5*time.Millisecond), kgo.MaxBufferedRecords(bufferedBytes / *size))
	value := make([]byte, *size)
	onAck := func(_ *kgo.Record, err error) { check(err) }
	for range *records {
		client.Produce(context.Background(), &kgo.Record{Topic: *topic, Value: value}, onAck)
	}
	check(client.Flush(context.Background()))
}

func consumeAll() {
	client := newClient(kgo.ConsumeTopics(*topic))
	for received := 0; received < *records; {
		fetches := client.PollFetches(context.Background())
		check(fetches.Err())
		received += fetches.NumRecords()
	}
}
