"""A small real chat model behind llama.cpp's OpenAI-compatible server, on loopback.

The model is downloaded from Hugging Face and converted to llama.cpp's format here, because
llama.cpp's own converter needs PyTorch. Importing this needs the `real-model` extra."""

from __future__ import annotations

import json
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import gguf
import huggingface_hub
import numpy as np
import pytest

from tests.support.ports import free_port

NAME = "HuggingFaceTB/SmolLM2-135M-Instruct"
_MAX_ANSWER_TOKENS = 48
_CONTEXT_TOKENS = 4_096


@contextmanager
def serve(folder: Path) -> Iterator[int]:
    """Start the server, and yield its port. Its /health answers 200 once the model is loaded."""
    program = shutil.which("llama-server")
    if program is None:
        pytest.skip("llama-server is not installed (conda-forge has it as llama.cpp)")
    path, port = folder / "model.gguf", free_port()
    convert(path)
    command = [
        *(program, "--model", path, "--host", "127.0.0.1", "--port", port, "--jinja", "--offline"),
        *("--ctx-size", _CONTEXT_TOKENS, "--predict", _MAX_ANSWER_TOKENS, "--temp", 0),
        *("--parallel", 1, "--threads", 1),
    ]
    with (
        (folder / "llama.log").open("w") as log,
        subprocess.Popen([*map(str, command)], stdout=log, stderr=log) as server,
    ):
        try:
            yield port
        finally:
            server.kill()


def convert(path: Path) -> None:
    config = json.loads(_download("config.json").read_bytes())
    layers = config["num_hidden_layers"]
    heads = {"q_proj": config["num_attention_heads"], "k_proj": config["num_key_value_heads"]}
    writer = gguf.GGUFWriter(path, "llama")
    writer.add_block_count(layers)
    writer.add_context_length(config["max_position_embeddings"])
    writer.add_embedding_length(config["hidden_size"])
    writer.add_feed_forward_length(config["intermediate_size"])
    writer.add_head_count(heads["q_proj"])
    writer.add_head_count_kv(heads["k_proj"])
    writer.add_layer_norm_rms_eps(config["rms_norm_eps"])
    writer.add_rope_freq_base(float(config["rope_theta"]))
    writer.add_bos_token_id(config["bos_token_id"])
    writer.add_eos_token_id(config["eos_token_id"])
    _add_tokenizer(writer)
    names = gguf.get_tensor_name_map(gguf.MODEL_ARCH.LLAMA, layers)
    for name, original in _tensors(_download("model.safetensors")):
        weights = original
        if count := heads.get(name.split(".")[-2]):  # llama.cpp interleaves the rotary halves
            halves = original.reshape(count, 2, -1, original.shape[1])
            weights = halves.swapaxes(1, 2).reshape(original.shape)
        stored = weights.astype(np.float16) if weights.ndim == 2 else weights
        writer.add_tensor(names.get_name(name, try_suffixes=(".weight",)), stored)
    writer.write_header_to_file()
    writer.write_kv_data_to_file()
    writer.write_tensors_to_file()
    writer.close()


def _add_tokenizer(writer: gguf.GGUFWriter) -> None:
    tokenizer = json.loads(_download("tokenizer.json").read_bytes())
    numbers, merges = tokenizer["model"]["vocab"], tokenizer["model"]["merges"]
    special = {one["content"] for one in tokenizer["added_tokens"]}
    tokens, kinds = sorted(numbers, key=numbers.get), gguf.TokenType
    writer.add_tokenizer_model("gpt2")
    writer.add_tokenizer_pre("smollm")
    writer.add_token_list(tokens)
    writer.add_token_types([kinds.CONTROL if one in special else kinds.NORMAL for one in tokens])
    writer.add_token_merges([one if isinstance(one, str) else " ".join(one) for one in merges])
    writer.add_add_bos_token(False)
    settings = json.loads(_download("tokenizer_config.json").read_bytes())
    writer.add_chat_template(settings["chat_template"])


def _tensors(path: Path) -> Iterator[tuple[str, np.ndarray]]:
    """Read a safetensors file of bfloat16 numbers, which are the upper halves of float32."""
    data = memoryview(path.read_bytes())
    start = 8 + int.from_bytes(data[:8], "little")
    for name, one in json.loads(bytes(data[8:start])).items():
        if name != "__metadata__":
            assert one["dtype"] == "BF16"
            first, end = (start + offset for offset in one["data_offsets"])
            bits = np.frombuffer(data[first:end], "<u2").astype(np.uint32) << 16
            yield name, bits.view(np.float32).reshape(one["shape"])


def _download(name: str) -> Path:
    return Path(huggingface_hub.hf_hub_download(NAME, name, token=False))
