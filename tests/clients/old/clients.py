"""Old clients of Python write, read in a group and go on from their commits: clients.py BOOTSTRAP CLIENT"""

import sys

BOOTSTRAP, NAME = sys.argv[1:]


def kafka_python():
    from kafka import KafkaAdminClient, KafkaConsumer, KafkaProducer
    from kafka.admin import NewTopic

    admin = KafkaAdminClient(bootstrap_servers=BOOTSTRAP)
    print(admin.create_topics([NewTopic(NAME, 1, 1)]).topic_errors)
    for release in [(0, 9), (0, 10), (0, 10, 1), None]:
        settings = {"bootstrap_servers": BOOTSTRAP, "api_version": release}
        producer = KafkaProducer(compression_type="gzip", retries=20, **settings)
        print(producer.send(NAME, b"value", b"key", timestamp_ms=1_900_000_000).get(30).offset)
        consumer = KafkaConsumer(NAME, group_id=NAME, auto_offset_reset="earliest", **settings)
        record = next(consumer)
        print(record.offset, record.timestamp, record.key, record.value)
        consumer.commit()
        consumer.close()
    print(admin.list_consumer_group_offsets(NAME), admin.delete_topics([NAME]).topic_error_codes)


def pykafka():
    from kafka import KafkaProducer
    from pykafka import KafkaClient

    # pykafka cannot wait for a topic that a cluster without ZooKeeper creates on demand.
    KafkaProducer(bootstrap_servers=BOOTSTRAP).partitions_for(NAME)
    client = KafkaClient(hosts=BOOTSTRAP)
    topic = client.topics[NAME]
    for value in [b"first", b"second"]:
        with topic.get_sync_producer(max_retries=20) as producer:
            producer.produce(value, partition_key=b"key")
        consumer = topic.get_balanced_consumer(NAME.encode(), managed=True)
        record = consumer.consume()
        print(record.offset, record.partition_key, record.value)
        consumer.commit_offsets()
        consumer.stop()
    print(topic.earliest_available_offsets(), topic.latest_available_offsets())


def faust():
    import asyncio
    import os
    import tempfile

    from faust import App

    async def count():
        app = App(NAME, broker=f"kafka://{BOOTSTRAP}", topic_partitions=1, web_enabled=False, datadir=tempfile.mkdtemp())
        words, counts = app.topic(NAME, value_type=str, internal=True), app.Table("counts", default=int)

        @app.agent(words)
        async def counter(stream):
            async for word in stream:
                counts[word] += 1
                print(word, counts[word], flush=True)
                if word == "end":
                    os._exit(0)

        await app.start()
        for word in ["a", "b", "a", "end"]:
            await words.send(value=word)
        await asyncio.Event().wait()

    asyncio.run(count())


globals()[NAME]()
