version: v2
lint:
  # Released names stay as they are, so the rules about naming do not apply.
  use: [BASIC]
  except:
    - DIRECTORY_SAME_PACKAGE
    - IMPORT_NO_PUBLIC
    - PACKAGE_DIRECTORY_MATCH
  ignore: [etcd]
breaking:
  use: [FILE]
  # Release 0.4.0 had no package options. tests/compat/test_proto.py checks that Java's names are
  # those that it had by default. Remove these exceptions after the next release.
  except:
    - FILE_SAME_GO_PACKAGE
    - FILE_SAME_JAVA_OUTER_CLASSNAME
    - FILE_SAME_JAVA_PACKAGE
