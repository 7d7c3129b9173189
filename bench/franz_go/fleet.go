// A company's services. Each instance writes to its service's topic, and reads the next service's topic in a consumer
// group. The linger, the fetch wait and the request timeout are the defaults of Kafka's Java client.
package main

import (
	"context"
	"encoding/binary"
	"flag"
	"fmt"
	"log"
	"math/rand"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

var (
	services  = flag.Int("services", 0, "fleet: the number of topics, named s0, s1 and so on")
	instances = flag.Int("instances", 0, "fleet: the clients per service")
	phases    = flag.String("phases", "", "fleet: RECORDS_PER_SECOND:SECONDS,...")
)

const (
	reportSeconds = 5
	recordBytes   = 300 // A value starts with its serial number and the time at which it was sent.
)

type fleet struct {
	rate, sent, failed, assigned, lostSessions atomic.Int64
	ackedSinceReport                           atomic.Int64

	mutex      sync.Mutex // It guards the fields below.
	delays     []time.Duration
	seen       map[uint64]bool
	duplicates int
}

func runFleet() {
	f := &fleet{seen: map[uint64]bool{}}
	for service := range *services {
		for range *instances {
			f.startInstance(service)
		}
	}
	var elapsed int64
	for _, phase := range strings.Split(*phases, ",") {
		var rate, seconds int64
		if _, err := fmt.Sscanf(phase, "%d:%d", &rate, &seconds); err != nil || seconds%reportSeconds != 0 {
			log.Fatalf("the phase %q is not RATE:SECONDS with a multiple of %d seconds", phase, reportSeconds)
		}
		f.rate.Store(rate)
		for range seconds / reportSeconds {
			time.Sleep(reportSeconds * time.Second)
			elapsed += reportSeconds
			f.report(elapsed)
		}
	}
}

func (f *fleet) startInstance(service int) {
	client := newClient(
		kgo.ProducerLinger(5*time.Millisecond),
		kgo.ProduceRequestTimeout(30*time.Second),
		kgo.FetchMaxWait(500*time.Millisecond),
		kgo.MetadataMinAge(500*time.Millisecond),
		kgo.DefaultProduceTopic(fmt.Sprint("s", service)),
		kgo.ConsumerGroup(fmt.Sprint("g", service)),
		kgo.ConsumeTopics(fmt.Sprint("s", (service+1)%*services)),
		kgo.OnPartitionsAssigned(func(_ context.Context, _ *kgo.Client, topics map[string][]int32) {
			f.assigned.Add(countPartitions(topics))
		}),
		kgo.OnPartitionsRevoked(func(_ context.Context, _ *kgo.Client, topics map[string][]int32) {
			f.assigned.Add(-countPartitions(topics))
		}),
		kgo.OnPartitionsLost(func(_ context.Context, _ *kgo.Client, topics map[string][]int32) {
			f.assigned.Add(-countPartitions(topics))
			f.lostSessions.Add(1)
		}),
	)
	go f.produce(client)
	go f.consume(client)
}

func countPartitions(topics map[string][]int32) (total int64) {
	for _, partitions := range topics {
		total += int64(len(partitions))
	}
	return total
}

// produce sends this instance's share of the rate at random intervals, without waiting for acknowledgments.
func (f *fleet) produce(client *kgo.Client) {
	clients := *services * *instances
	next := time.Now()
	for {
		rate := f.rate.Load()
		if rate == 0 {
			time.Sleep(200 * time.Millisecond)
			next = time.Now()
			continue
		}
		meanInterval := float64(time.Second) * float64(clients) / float64(rate)
		next = next.Add(time.Duration(rand.ExpFloat64() * meanInterval))
		time.Sleep(time.Until(next))
		value := make([]byte, recordBytes)
		binary.BigEndian.PutUint64(value, uint64(f.sent.Add(1)))
		binary.BigEndian.PutUint64(value[8:], uint64(time.Now().UnixNano()))
		client.Produce(context.Background(), &kgo.Record{Key: value[:8], Value: value}, f.onAck)
	}
}

func (f *fleet) onAck(_ *kgo.Record, err error) {
	if err == nil {
		f.ackedSinceReport.Add(1)
	} else if f.failed.Add(1) == 1 {
		log.Println("the first failed write:", err)
	}
}

func (f *fleet) consume(client *kgo.Client) {
	for {
		fetches := client.PollFetches(context.Background())
		now := time.Now()
		f.mutex.Lock()
		fetches.EachRecord(func(record *kgo.Record) {
			serial := binary.BigEndian.Uint64(record.Value)
			if f.seen[serial] {
				f.duplicates++
				return
			}
			f.seen[serial] = true
			sentAt := time.Unix(0, int64(binary.BigEndian.Uint64(record.Value[8:])))
			f.delays = append(f.delays, now.Sub(sentAt))
		})
		f.mutex.Unlock()
	}
}

func (f *fleet) report(second int64) {
	f.mutex.Lock()
	defer f.mutex.Unlock()
	figures := map[string]any{
		"second":        second,
		"offered":       f.rate.Load(),
		"acked":         f.ackedSinceReport.Swap(0) / reportSeconds,
		"unread":        f.sent.Load() - int64(len(f.seen)),
		"failed":        f.failed.Load(),
		"duplicates":    f.duplicates,
		"assigned":      f.assigned.Load(),
		"lost_sessions": f.lostSessions.Load(),
	}
	if count := len(f.delays); count > 0 {
		slices.Sort(f.delays)
		figures["p50_ms"] = f.delays[count/2].Milliseconds()
		figures["p99_ms"] = f.delays[count*99/100].Milliseconds()
	}
	f.delays = nil
	report(figures)
}
