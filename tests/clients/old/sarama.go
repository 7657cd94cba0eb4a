// Sarama as it speaks to Kafka 0.10.2: administration, records of format 1, and a group.
package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/Shopify/sarama"
)

// reader prints one record, commits it and stops.
type reader struct{ stop context.CancelFunc }

func (reader) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (reader) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (r reader) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	message := <-claim.Messages()
	fmt.Println(message.Offset, string(message.Value), message.Timestamp.Unix())
	session.MarkMessage(message, "")
	session.Commit()
	r.stop()
	return nil
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func main() {
	brokers, config := os.Args[1:], sarama.NewConfig()
	config.Version = sarama.V0_10_2_0
	config.Producer.Return.Successes = true
	config.Producer.Retry.Max = 50
	config.Producer.Compression = sarama.CompressionSnappy
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	admin := must(sarama.NewClusterAdmin(brokers, config))
	producer := must(sarama.NewSyncProducer(brokers, config))
	for _, value := range []sarama.StringEncoder{"first", "second"} {
		fmt.Println(admin.CreateTopic("sarama", &sarama.TopicDetail{NumPartitions: 1, ReplicationFactor: 1}, false))
		fmt.Println(producer.SendMessage(&sarama.ProducerMessage{Topic: "sarama", Value: value, Timestamp: time.Unix(1e9, 0)}))
		group := must(sarama.NewConsumerGroup(brokers, "sarama", config))
		reading, stop := context.WithCancel(context.Background())
		fmt.Println(group.Consume(reading, []string{"sarama"}, reader{stop}), group.Close())
	}
	fmt.Println(must(admin.DescribeConsumerGroups([]string{"sarama"}))[0].State, admin.DeleteTopic("sarama"))
}
