"""Embeds generated phrases with all-MiniLM-L6-v2. The results are cached in chunks, so an interrupted run resumes."""

import json
import random
import sys
from functools import cache
from pathlib import Path
from typing import Any

import numpy as np
import onnxruntime
from huggingface_hub import hf_hub_download

MODEL = "Xenova/all-MiniLM-L6-v2"
DIMENSIONS = 384
CHUNK = 1000
BATCH = 20
TOPICS = 2000
TOPIC_WORDS = 40


@cache
def vocabulary() -> dict[str, int]:
    """The model's tokens with their ids. Frequent words come first."""
    return dict(json.loads(Path(hf_hub_download(MODEL, "tokenizer.json")).read_bytes())["model"]["vocab"])


@cache
def model() -> Any:
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = 1
    return onnxruntime.InferenceSession(hf_hub_download(MODEL, "onnx/model_quantized.onnx"), options)


def embed(texts: list[str]) -> Any:
    """The normalised mean of each text's token vectors. The texts have equally many words, and each word is a token."""
    encoded = np.array([[vocabulary()[word] for word in f"[CLS] {text} [SEP]".split()] for text in texts], dtype=np.int64)
    sums = []
    for start in range(0, len(texts), BATCH):
        ids = encoded[start : start + BATCH]
        inputs = {"input_ids": ids, "attention_mask": np.ones_like(ids), "token_type_ids": np.zeros_like(ids)}
        sums.append(model().run(None, inputs)[0].sum(axis=1))
    vectors = np.concatenate(sums).astype(np.float32)
    return vectors / np.linalg.norm(vectors, axis=1, keepdims=True)


@cache
def topics() -> list[list[str]]:
    """Overlapping groups of related words from the model's vocabulary."""
    words = [word for word in vocabulary() if word.isalpha() and len(word) > 3][:10_000]
    vectors = embed(words)
    centres = random.Random(0).sample(range(len(words)), TOPICS)
    return [[words[at] for at in np.argsort(-(vectors @ vectors[centre]))[:TOPIC_WORDS]] for centre in centres]


def phrase(number: int) -> str:
    """Three words of one topic, and one of another."""
    generator = random.Random(number)
    main, other = generator.sample(topics(), 2)
    return " ".join([*generator.sample(main, 3), generator.choice(other)])


def load(folder: Path, count: int) -> Any:
    """The embeddings of the first `count` phrases."""
    folder.mkdir(parents=True, exist_ok=True)
    chunks = []
    for start in range(0, count, CHUNK):
        path = folder / f"minilm-{start}.npy"
        if not path.exists():
            print(f"embedding phrase {start} of {count}", file=sys.stderr)
            partial = path.with_suffix(".partial.npy")
            np.save(partial, embed([phrase(number) for number in range(start, start + CHUNK)]))
            partial.rename(path)
        chunks.append(np.load(path))
    return np.concatenate(chunks)[:count]
