"""Downloads a SmolLM2 model and writes it in GGUF, the file format of llama.cpp.

    convert_model.py NAME FILE

llama.cpp's own converter needs PyTorch, which is larger than the server and the model together."""

from __future__ import annotations

import json
import sys
from pathlib import Path
from typing import Any, Final

import gguf
import ml_dtypes
import numpy as np
import safetensors
from huggingface_hub import snapshot_download

_FILES: Final = ["config.json", "tokenizer.json", "tokenizer_config.json", "model.safetensors"]
_SETTINGS: Final = {
    "num_hidden_layers": gguf.GGUFWriter.add_block_count,
    "hidden_size": gguf.GGUFWriter.add_embedding_length,
    "intermediate_size": gguf.GGUFWriter.add_feed_forward_length,
    "max_position_embeddings": gguf.GGUFWriter.add_context_length,
    "num_attention_heads": gguf.GGUFWriter.add_head_count,
    "num_key_value_heads": gguf.GGUFWriter.add_head_count_kv,
    "rms_norm_eps": gguf.GGUFWriter.add_layer_norm_rms_eps,
    "rope_theta": gguf.GGUFWriter.add_rope_freq_base,
}


def _add_vocabulary(writer: Any, folder: Path) -> None:
    tokenizer = json.loads((folder / "tokenizer.json").read_text("utf-8"))
    texts = {number: text for text, number in tokenizer["model"]["vocab"].items()}
    kinds = [gguf.TokenType.NORMAL] * len(texts)
    for added in tokenizer["added_tokens"]:
        kinds[added["id"]] = gguf.TokenType.CONTROL
    writer.add_tokenizer_model("gpt2")  # byte-level BPE
    writer.add_tokenizer_pre("smollm")
    writer.add_token_list([texts[number] for number in range(len(texts))])
    writer.add_token_types(kinds)
    gguf.SpecialVocab(folder, load_merges=True).add_to_gguf(writer)


def _add_weights(writer: Any, folder: Path, config: dict[str, Any]) -> None:
    names = gguf.get_tensor_name_map(gguf.MODEL_ARCH.LLAMA, config["num_hidden_layers"])
    head_size = config["hidden_size"] // config["num_attention_heads"]
    for name, tensor in safetensors.deserialize((folder / "model.safetensors").read_bytes()):
        values = np.frombuffer(tensor["data"], ml_dtypes.bfloat16).reshape(tensor["shape"])
        if ".q_proj." in name or ".k_proj." in name:
            # Rotary embeddings turn pairs of rows. The checkpoint has the first rows of a head's
            # pairs before all second ones, and llama.cpp expects each pair to be adjacent.
            rows = np.arange(len(values)).reshape(-1, 2, head_size // 2)
            values = values[rows.transpose(0, 2, 1).ravel()]
        precision = np.float16 if values.ndim > 1 else np.float32
        own_name = names.get_name(name, try_suffixes=[".weight"])
        writer.add_tensor(own_name, values.astype(np.float32).astype(precision))


def main(model: str, path: str) -> None:
    """Write the model of this name to `path`."""
    folder = Path(snapshot_download(model, allow_patterns=_FILES))
    config = json.loads((folder / "config.json").read_text("utf-8"))
    writer = gguf.GGUFWriter(path, "llama")
    for name, add in _SETTINGS.items():
        add(writer, config[name])
    _add_vocabulary(writer, folder)
    _add_weights(writer, folder, config)
    writer.write_header_to_file()
    writer.write_kv_data_to_file()
    writer.write_tensors_to_file()
    writer.close()


if __name__ == "__main__":
    main(*sys.argv[1:])
