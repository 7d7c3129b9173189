// The scenario of test_faults.py, on its own broker: an order arrives exactly once despite a leader change and a broker
// crash.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

var control = os.Args[1]

func main() {
	var broker struct {
		Control string
		Servers string `json:"bootstrap_servers"`
	}
	must(json.Unmarshal(ask("POST", "/brokers", `{"settings": {"group.initial.rebalance.delay.ms": 0}}`), &broker))
	control = broker.Control
	defer ask("DELETE", "", "")
	ask("POST", "/topics", `{"name": "orders"}`)
	ask("POST", "/faults",
		`{"kind": "fail", "error": "NOT_LEADER_OR_FOLLOWER", "api": "Produce", "topic": "orders", "times": 1}`)

	ctx := context.Background()
	producer, err := kgo.NewClient(kgo.SeedBrokers(broker.Servers))
	must(err)
	must(producer.ProduceSync(ctx, &kgo.Record{Topic: "orders", Value: []byte("one book")}).FirstErr())
	producer.Close()
	ask("GET", "/requests?api=Produce&topic=orders&count=2", "")
	ask("POST", "/faults", `{"kind": "restart"}`)

	consumer, err := kgo.NewClient(kgo.SeedBrokers(broker.Servers), kgo.ConsumerGroup("shop"),
		kgo.ConsumeTopics("orders"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	must(err)
	defer consumer.Close()
	for found := false; !found; {
		consumer.PollFetches(ctx).EachRecord(func(record *kgo.Record) {
			fmt.Println(string(record.Value))
			found = true
		})
	}
}

func ask(method, path, body string) []byte {
	request, err := http.NewRequest(method, control+path, strings.NewReader(body))
	must(err)
	request.Header.Set("Content-Type", "application/json")
	answer, err := http.DefaultClient.Do(request)
	must(err)
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	must(err)
	if answer.StatusCode != http.StatusOK {
		panic(string(text))
	}
	return text
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}
