"""Embeds generated sentences with all-MiniLM-L6-v2. The results are cached in chunks, so an interrupted run resumes."""

import random
import sys
from functools import cache
from pathlib import Path
from typing import Any

import numpy as np
import onnxruntime
from huggingface_hub import hf_hub_download
from tokenizers import Tokenizer

MODEL = "Xenova/all-MiniLM-L6-v2"
DIMENSIONS = 384
CHUNK = 1000
BATCH = 50
TOPICS = 2000
TOPIC_WORDS = 40
FORMS = (
    "The {} of the {} depends on {} and {}.",
    "How does {} change {} when {} meets {}?",
    "A report on {}, {} and {} near the {}.",
    "They compared {} with {} before {} became {}.",
    "Why {} matters for {}, {} or {}",
)


@cache
def model() -> tuple[Any, Any]:
    tokenizer = Tokenizer.from_file(hf_hub_download(MODEL, "tokenizer.json"))
    tokenizer.enable_padding()
    return tokenizer, onnxruntime.InferenceSession(hf_hub_download(MODEL, "onnx/model.onnx"))


def embed(texts: list[str]) -> Any:
    """The normalised mean of each text's token vectors."""
    tokenizer, session = model()
    sums = []
    for start in range(0, len(texts), BATCH):
        encoded = tokenizer.encode_batch(texts[start : start + BATCH])
        ids = np.array([text.ids for text in encoded], dtype=np.int64)
        mask = np.array([text.attention_mask for text in encoded], dtype=np.int64)
        tokens = session.run(None, {"input_ids": ids, "attention_mask": mask, "token_type_ids": np.zeros_like(ids)})[0]
        sums.append((tokens * mask[:, :, None]).sum(axis=1))
    vectors = np.concatenate(sums).astype(np.float32)
    return vectors / np.linalg.norm(vectors, axis=1, keepdims=True)


@cache
def topics() -> list[list[str]]:
    """Overlapping groups of related words from the model's vocabulary."""
    vocabulary = model()[0].get_vocab()
    words = [word for word in sorted(vocabulary, key=vocabulary.get) if word.isalpha() and len(word) > 3][:10_000]
    vectors = embed(words)
    centres = random.Random(0).sample(range(len(words)), TOPICS)
    return [[words[at] for at in np.argsort(-(vectors @ vectors[centre]))[:TOPIC_WORDS]] for centre in centres]


def sentence(number: int) -> str:
    """Three words of one topic, and one of another."""
    generator = random.Random(number)
    main, other = generator.sample(topics(), 2)
    return generator.choice(FORMS).format(*generator.sample(main, 3), generator.choice(other))


def load(folder: Path, count: int) -> Any:
    """The embeddings of the first `count` sentences."""
    folder.mkdir(parents=True, exist_ok=True)
    chunks = []
    for start in range(0, count, CHUNK):
        path = folder / f"minilm-{start}.npy"
        if not path.exists():
            print(f"embedding sentence {start} of {count}", file=sys.stderr)
            partial = path.with_suffix(".partial.npy")
            np.save(partial, embed([sentence(number) for number in range(start, start + CHUNK)]))
            partial.rename(path)
        chunks.append(np.load(path))
    return np.concatenate(chunks)[:count]
