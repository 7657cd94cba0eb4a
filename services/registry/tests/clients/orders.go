// Writes and reads orders with franz-go's client of the registry; see clients.rs.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strconv"

	"github.com/bufbuild/protocompile"
	"github.com/hamba/avro/v2"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/dynamicpb"
)

type order struct {
	ID   int    `avro:"id" json:"id"`
	Item string `avro:"item" json:"item"`
}

type format struct {
	topic, file string
	kind        sr.SchemaType
}

var (
	formats = []format{
		{"avro", "order.avsc", sr.TypeAvro},
		{"protobuf", "order.proto", sr.TypeProtobuf},
		{"json-schema", "order.json", sr.TypeJSON},
	}
	ctx      = context.Background()
	brokers  = kgo.SeedBrokers(os.Args[1])
	registry = must(sr.NewClient(sr.URLs(os.Args[2])))
	header   sr.ConfluentHeader
)

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// An empty message of the text that the registry serves.
func message(text string, index int) *dynamicpb.Message {
	source := &protocompile.SourceResolver{Accessor: protocompile.SourceAccessorFromMap(map[string]string{"f": text})}
	compiler := protocompile.Compiler{Resolver: protocompile.WithStandardImports(source)}
	return dynamicpb.NewMessage(must(compiler.Compile(ctx, "f"))[0].Messages().Get(index))
}

func write(of format) {
	text := must(os.ReadFile("services/registry/tests/clients/" + of.file))
	registered := must(registry.CreateSchema(ctx, of.topic+"-value", sr.Schema{Schema: string(text), Type: of.kind}))
	value := order{3, "고"}
	payload, indexes := must(json.Marshal(value)), []int(nil)
	switch of.kind {
	case sr.TypeAvro:
		payload = must(avro.Marshal(avro.MustParse(registered.Schema.Schema), value))
	case sr.TypeProtobuf:
		filled := message(registered.Schema.Schema, 1)
		check(protojson.Unmarshal(payload, filled))
		payload, indexes = must(proto.Marshal(filled)), []int{1}
	}
	record := &kgo.Record{Topic: of.topic, Value: append(must(header.AppendEncode(nil, registered.ID, indexes)), payload...)}
	check(must(kgo.NewClient(brokers)).ProduceSync(ctx, record).FirstErr())
}

func decode(bytes []byte) (value order) {
	id, payload, err := header.DecodeID(bytes)
	check(err)
	switch schema := must(registry.SchemaByID(ctx, id)); schema.Type {
	case sr.TypeAvro:
		check(avro.Unmarshal(avro.MustParse(schema.Schema), payload, &value))
		return value
	case sr.TypeProtobuf:
		indexes, rest, err := header.DecodeIndex(payload, 1)
		check(err)
		filled := message(schema.Schema, indexes[0])
		check(proto.Unmarshal(rest, filled))
		payload = must(protojson.Marshal(filled))
	}
	check(json.Unmarshal(payload, &value))
	return value
}

func read(of format, count int) {
	client := must(kgo.NewClient(brokers, kgo.ConsumeTopics(of.topic)))
	for count > 0 {
		for _, record := range client.PollFetches(ctx).Records() {
			value := decode(record.Value)
			fmt.Println(value.ID, value.Item)
			count--
		}
	}
}

func main() {
	count := must(strconv.Atoi(os.Args[3]))
	for _, of := range formats {
		if count == 0 {
			write(of)
		} else {
			read(of, count)
		}
	}
}
