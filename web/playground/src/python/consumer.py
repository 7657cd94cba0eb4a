from kafka import KafkaConsumer

consumer = KafkaConsumer(
    "exam-topic",
    bootstrap_servers="localhost:9092",
    auto_offset_reset="earliest",
)
for record in consumer:
    print("received:", record.value.decode())
