from kafka import KafkaProducer

producer = KafkaProducer(bootstrap_servers="localhost:9092")

value = "안녕하세요, kafka!".encode()
sent = producer.send("exam-topic", value).get()
print(f"sent: partition {sent.partition}, offset {sent.offset}")

producer.close()
