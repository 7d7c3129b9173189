// The franz-go clients of the benchmarks. fleet.py and throughput.py run this program, and read its lines of JSON.
package main

import (
	"encoding/json"
	"flag"
	"log"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

var brokers = flag.String("brokers", "", "bootstrap servers")

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func newClient(options ...kgo.Opt) *kgo.Client {
	common := []kgo.Opt{
		kgo.SeedBrokers(strings.Split(*brokers, ",")...),
		kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.DisableClientMetrics(),
	}
	client, err := kgo.NewClient(append(common, options...)...)
	check(err)
	return client
}

func report(figures map[string]any) {
	check(json.NewEncoder(os.Stdout).Encode(figures))
}

func main() {
	flag.Parse()
	if *brokers == "" {
		log.Fatal("-brokers is required")
	}
	switch flag.Arg(0) {
	case "fleet":
		runFleet()
	case "produce":
		measureRate(produceAll)
	case "consume":
		measureRate(consumeAll)
	default:
		log.Fatal("the last argument must be fleet, produce or consume")
	}
}
